//! Formats columns.

pub(crate) use crate::format::table;
