//! The operations that change a stream.
//!
//! | file | contents |
//! |---|---|
//! | `create`, `append`, `trim`, `delete`, `import` | one file per operation |
//! | `framing` | a body as messages of its content type |
//! | `retention`, `writer_timeout` | the headers with a stream's own limits |

pub(crate) mod append;
pub(crate) mod create;
pub(crate) mod delete;
mod framing;
pub(crate) mod import;
mod retention;
mod trim;
pub(crate) mod writer_timeout;
