//! Tests that run the real binary: the command line, client and server together, startup and shutdown.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on should panic")]

mod advice;
#[path = "../../../../tests/harness/alarms.rs"]
mod alarms;
mod backup;
mod bench;
mod browse;
mod browser;
mod bulk;
mod cert;
mod client;
mod cluster;
mod config;
mod copy;
mod delete;
mod ends;
mod expose;
mod grow;
mod help;
mod http;
mod import;
mod late;
mod limits;
mod logins;
mod many;
mod maps;
#[path = "../../../../tests/harness/node_ports.rs"]
mod node_ports;
mod openapi;
mod orders;
mod policy;
#[path = "../../../../tests/harness/ports.rs"]
mod ports;
mod preconditions;
#[path = "../../../../tests/harness/printed.rs"]
mod printed;
#[path = "../../../../tests/harness/process.rs"]
mod process;
mod readme;
mod redaction;
mod report;
mod secrets;
mod serve;
mod subscription;
mod support;
mod tail;
mod tenants;
mod traces;
mod typed;
mod workspace;
