//! Released items, as adapters. Nothing else in the product uses them.

mod meta;
mod streams;
mod subscriptions;
