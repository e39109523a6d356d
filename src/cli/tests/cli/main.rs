//! Tests that run the real binary: the command line, client and server together, startup and shutdown.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on should panic")]

mod advice;
mod backup;
mod bench;
mod browse;
mod browser;
mod bulk;
mod callers;
mod cert;
mod client;
mod cluster;
mod config;
mod copies;
mod copy;
mod credentials;
mod delete;
mod ends;
mod expose;
mod grow;
mod help;
mod histories;
mod import;
mod late;
mod limits;
mod logins;
mod many;
mod maps;
mod openapi;
mod orders;
mod owners;
mod policy;
mod preconditions;
mod readme;
mod redaction;
mod report;
mod secrets;
mod serve;
mod start_timeout;
mod subscription;
mod tail;
mod tenants;
mod traces;
mod typed;
mod work;
