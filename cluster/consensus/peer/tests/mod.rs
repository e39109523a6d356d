//! Tests with two nodes, one of them played by the test.

mod in_flight;
mod non_members;
mod slow_reader;
