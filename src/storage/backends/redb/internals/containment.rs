//! Limits the effect of a damaged page to the read or the optional write that hits it.
//!
//! After its backend has returned an error, redb refuses every further operation on the file. That is right for a write that
//! must not be lost, but would let one read take all streams down. So inside [`contain`], the backend unwinds instead of
//! returning. redb holds no lock that unwinding could poison while it reads a committed page of a table.

use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::pages::DamagedPage;
use crate::types::error::StorageError;

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read`. It may also get, insert and remove keys in tables of a write transaction, if the caller has opened them, and drops
/// the transaction after an error.
///
/// # Errors
/// [`StorageError::Damaged`] when it hits a damaged page.
pub(in crate::backends::redb) fn contain<T>(read: impl FnOnce() -> T) -> Result<T, StorageError> {
    let was_contained = IS_CONTAINED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(read));
    IS_CONTAINED.set(was_contained);
    result.map_err(|payload| match payload.downcast::<DamagedPage>() {
        Ok(page) => StorageError::Damaged(page.to_string()),
        Err(panic) => resume_unwind(panic),
    })
}

/// Leaves the enclosing [`contain`]. Without one, returns the error for redb.
pub(super) fn reject(page: DamagedPage) -> io::Error {
    if cfg!(panic = "unwind") && IS_CONTAINED.get() && !std::thread::panicking() {
        resume_unwind(Box::new(page));
    }
    io::Error::new(io::ErrorKind::InvalidData, page)
}
