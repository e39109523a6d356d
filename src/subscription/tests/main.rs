//! Whole subscriptions, and random histories of them.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod deliveries;
mod history;
mod keys;
mod life;
mod requests;
mod support;
