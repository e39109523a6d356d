//! Released items, as adapters. Nothing else in the product uses them.

mod streams;
mod subscriptions;
