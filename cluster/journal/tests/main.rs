//! Tests of the journal, on a simulated disk that loses power and on the real one.

#![allow(clippy::unwrap_used, reason = "a test fails where it finds the unexpected")]

mod budget;
mod crash;
mod damage;
mod erase;
mod inline_commit;
mod model;
mod reads;
mod scrub;
mod segments;
mod space;
#[cfg(target_os = "linux")]
mod sparse;
mod summaries;
mod support;
mod threads;
