//! Tests with two nodes, one of them played by the test.

mod in_flight;
mod names;
mod narrow_link;
mod non_members;
mod slow_reader;
mod wire;
