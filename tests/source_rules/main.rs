//! Rules for the source code that the compiler and Clippy do not check.
//!
//! | file | what it holds |
//! |---|---|
//! | `backends` | The cluster names redb only where it opens a store |
//! | `features` | A plain build has no features of the tests |
//! | `generated` | The committed Rust code of the protobuf files is up to date |
//! | `layers` | A module imports only from lower layers |
//! | `style` | The product's statements are plain |

mod backends;
mod features;
mod generated;
mod layers;
mod style;
