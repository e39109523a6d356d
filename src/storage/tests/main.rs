//! Tests of all backends.
//!
//! | file | contents |
//! |---|---|
//! | `example` | the three backends as a library |
//! | `example_backend` | a fourth backend |
//! | `contract` | each operation of the contract |
//! | `library` | what a program gets: limits, refusals, renewals and the first program |
//! | `create`, `append`, `producers`, `deletes`, `expiry`, `writer_timeouts`, `forks`, `imports` | writes, with every backend |
//! | `reads`, `lists`, `batches`, `versions` | reads, batches and versions of the rules, with every backend |
//! | `trims` | what trims free and keep, and the precision of age limits |
//! | `compression` | what the redb backend's compression gains, and that it changes nothing else |
//! | `freeing` | what a step of freeing costs |
//! | `read_ahead`, `pieces` | how many reads an export of a cold store waits for; how a checkpoint is synced |
//! | `tier` | the cold tier's index, compared with a store that has none |
//! | `tier_loss` | what a store records about its bucket; reading and repairing lost extents |
//! | `erasure` | removal of dropped bytes from files, exports and objects; compression |
//! | `subscriptions` | what stores keep for subscriptions |
//! | `lost_wakes` | delayed and reordered notifications, and the repair after an upgrade |
//! | `many_links` | what commands of a subscription with many links cost |
//! | `worker_subscriptions` | leases, failures and the ends of streams in a worker subscription |
//! | `indexed_links` | subscriptions with more links than one command reads |
//! | `subscription_rules` | random histories of subscriptions, by the rules of each version |
//! | `keeping` | persistence, and concurrent readers |
//! | `between` | forks between groups |
//! | `splits` | a store that is split, compared with one that is not |
//! | `split_rounds` | a child that follows its parent's changes, and what that costs |
//! | `applications` | snapshots, lists by last update and policies for each child, compared with a model |
//! | `recovery` | the file backend with damaged files |
//! | `damage` | the redb backend with flipped bits; scrubs, exports and patches |
//! | `healthy` | no report of damage without a fault |
//! | `model/` | random operations, compared with a simple model |
//! | `crash/` | processes that are killed while they write |
//! | `support`, `commands`, `counted` | stores and requests; commands; files that count reads and writes |

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod append;
mod applications;
mod batches;
mod between;
mod commands;
mod compression;
mod contract;
mod counted;
mod crash;
mod create;
mod damage;
mod deletes;
mod erasure;
mod example;
mod example_backend;
mod expiry;
mod forks;
mod freeing;
mod healthy;
mod imports;
mod indexed_links;
mod keeping;
mod library;
mod lists;
mod lost_wakes;
mod many_links;
mod model;
mod pieces;
mod producers;
mod read_ahead;
mod reads;
mod recovery;
mod split_rounds;
mod splits;
mod subscription_rules;
mod subscriptions;
mod support;
mod tier;
mod tier_loss;
mod trims;
mod versions;
mod worker_subscriptions;
mod writer_timeouts;

/// Runs each of the named functions once per backend, with an empty store.
#[macro_export]
macro_rules! suite {
    ($($test:ident),* $(,)?) => {
        mod memory {
            $(#[test] fn $test() { super::$test(&mut $crate::support::Store::new($crate::support::Kind::Memory)); })*
        }
        mod example {
            $(#[test] fn $test() { super::$test(&mut $crate::support::Store::new($crate::support::Kind::Example)); })*
        }
        mod file {
            $(#[test] fn $test() { super::$test(&mut $crate::support::Store::new($crate::support::Kind::File)); })*
        }
        mod redb {
            $(#[test] fn $test() { super::$test(&mut $crate::support::Store::new($crate::support::Kind::Redb)); })*
        }
    };
}
