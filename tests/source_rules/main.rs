//! Rules for the source code that the compiler and Clippy do not check.
//!
//! | file | what it holds |
//! |---|---|
//! | `generated` | The committed Rust code of the protobuf files is up to date |
//! | `layers` | A module imports only from lower layers |
//! | `style` | The product's statements are plain |

mod generated;
mod layers;
mod style;
