//! Tests of the front end over a fake in-memory `StreamApi`: by direct calls, and over real sockets.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on should panic")]

mod admission;
mod append;
mod broadcast;
mod bulk;
mod catch_up;
mod compress;
mod conditions;
mod create;
mod cut_off;
mod edge;
mod fake;
mod fan_out;
mod faults;
mod head;
mod heavy;
mod incarnation;
mod list;
mod logins;
mod logins_of_subscriptions;
mod long_poll;
mod neighbours;
mod outflow;
mod paging;
mod read;
mod reference;
mod settings;
mod shutdown;
mod slow;
mod socket;
mod sse;
mod sse_text;
mod support;
mod tail;
mod token_lease;
mod wire;
