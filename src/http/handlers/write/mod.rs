//! The operations that change a stream.
//!
//! | file | contents |
//! |---|---|
//! | `create`, `append`, `trim`, `delete`, `import` | one file per operation |
//! | `receipt` | the result of an append |
//! | `framing` | a body as messages of its content type |
//! | `retention`, `writer_timeout` | the headers with a stream's own limits |

pub(crate) mod append;
pub(crate) mod create;
pub(crate) mod delete;
mod framing;
pub(crate) mod import;
pub(crate) mod receipt;
mod retention;
mod trim;
pub(crate) mod writer_timeout;
