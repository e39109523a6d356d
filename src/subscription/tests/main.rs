//! Tests of the subscription state machine: examples, and random histories.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod deliveries;
mod history;
mod json;
mod keys;
mod life;
mod requests;
mod support;
