//! End-to-end tests. All of them start the real `weir` binary and talk to it over a socket.
//!
//! | directory | what it holds |
//! |---|---|
//! | `conformance` | The official test suite: on each storage backend, each node of a cluster, and a proxy over the nodes |
//! | `official_clients` | The official clients, unmodified, across restarts of the server, and a real browser |
//! | `client_packages` | Weir's own client packages: installed, and run behind a proxy that breaks requests and responses |
//! | `console` | The web console in Chromium, against three nodes |
//! | `examples` | The manual's examples and snippets, started by the manual's own commands |
//! | `bad_requests` | Malformed requests: the exact response to each, and that none changes the store |
//! | `deploy` | The Kubernetes manifests and the Dockerfile, checked against each other and against the program |
//! | `server_packages` | The archive and the Debian package: built, unpacked and run |
//! | `cluster` | Three nodes that are killed, paused, damaged and filled up under load |
//! | `proxies` | The manual's configurations of nginx and `HAProxy`, under load and with a frozen node |
//! | `large_machine` | Memory and threads of a node that sees 96 cores and transparent huge pages |
//! | `crash` | SIGKILL at random moments under load: no acknowledged write is lost, duplicated or reordered |
//! | `low_memory` | A node of 256 MiB among greedy tenants: it stays within its memory, and a quiet tenant gets no error |
//! | `false_alarms` | A node that logs an error without an injected fault fails its test |
//! | `upgrade` | Data and interfaces of a released version: both must keep working |
//!
//! The tests start their nodes with the crate in `kit/rust`. The other folders hold separate programs and packages.
//!
//! Tests connect only to this machine's loopback. The exceptions are the package managers, which install pinned versions.

#[cfg(test)]
mod bad_requests;
#[cfg(test)]
mod client_packages;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod conformance;
#[cfg(test)]
mod console;
#[cfg(test)]
mod crash;
#[cfg(test)]
mod deploy;
#[cfg(test)]
mod examples;
#[cfg(test)]
mod false_alarms;
#[cfg(test)]
mod large_machine;
#[cfg(test)]
mod low_memory;
#[cfg(test)]
mod official_clients;
#[cfg(test)]
mod proxies;
#[cfg(test)]
mod server_packages;
#[cfg(test)]
mod upgrade;
