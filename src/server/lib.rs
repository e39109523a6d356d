//! A Weir node as a process: configuration, authentication, the admin port, startup and shutdown.
//!
//! | file | contents |
//! |---|---|
//! | `config/` | the configuration and its layers |
//! | `run` | a server process: ports, storage, front end, graceful shutdown |
//! | `admin/` | the admin port: the console, health, metrics and the admin API |
//! | `peer_port/` | how nodes prove their membership to each other |
//! | `failure_log` | logging failures that repeat |
//! | `exposure` | warnings about ports without authentication |
//! | `logins` | the authentication policy |
//! | `secret_files` | the operator's token and the secret that signs JWTs |
//! | `key_set` | the public keys that sign JWTs |
//! | `telemetry`, `log_writer`, `process_metrics` | logs and metrics |
//! | `traces/` | exporting spans by OTLP |
//! | `http_client` | requests to configured services |
//! | `text` | cleaning up values that people and programs wrote |
//! | `data_dir` | locking and checking the data directory |
//! | `ownership` | who owns the data directory's files |
//! | `object_storage` | the cold tier's bucket, and the backup that a new cluster begins with |
//! | `open_files` | limits of open files and connections |
//! | `signals` | signals and other events that end the process |
//! | `systemd` | reporting the start, and the priorities of log lines |
//! | `exit` | exit codes |
//!
//! Invariants:
//! - No process serves a data directory that another process has locked.
//! - Logs go to stderr; stdout belongs to the command that started the node.

mod admin;
pub mod config;
pub mod data_dir;
pub mod exit;
mod exposure;
mod failure_log;
mod http_client;
mod key_set;
mod log_writer;
mod logins;
mod object_storage;
pub mod open_files;
mod ownership;
mod peer_port;
mod process_metrics;
pub mod run;
mod secret_files;
pub mod signals;
pub mod systemd;
mod telemetry;
pub mod text;
mod traces;

pub use logins::LoginsError;
