//! Selects the active bug.

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock, PoisonError};

use crate::{BREACHES, Breach, Mutant, VARIABLE};

/// The bug that the environment variable names. `None` if the variable is absent or empty, or names a [`Breach`].
///
/// # Errors
/// The variable's value, if no bug has that name. Otherwise a test run would seem to have a bug that was never active.
pub fn chosen() -> Result<Option<Mutant>, String> {
    let Some(name) = std::env::var_os(VARIABLE).filter(|name| !name.is_empty()) else {
        return Ok(None);
    };
    if breach().is_some() {
        return Ok(None);
    }
    let name = name.to_string_lossy().into_owned();
    Mutant::find(&name).map(Some).ok_or(name)
}

pub(crate) fn breach() -> Option<Breach> {
    static ACTIVE: OnceLock<Option<Breach>> = OnceLock::new();
    *ACTIVE.get_or_init(|| {
        let chosen = std::env::var(VARIABLE).ok()?;
        let (breach, _) = BREACHES.iter().find(|(_, name)| *name == chosen)?;
        Some(*breach)
    })
}

fn active() -> Option<Mutant> {
    static ACTIVE: OnceLock<Option<Mutant>> = OnceLock::new();
    *ACTIVE.get_or_init(|| chosen().ok().flatten())
}

/// Whether this bug is active.
#[must_use]
pub fn is(mutant: Mutant) -> bool {
    active() == Some(mutant)
}

static MARKS: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());

/// Records that `key` has met the bug's precondition.
pub fn mark(mutant: Mutant, key: u64) {
    if is(mutant) {
        MARKS.lock().unwrap_or_else(PoisonError::into_inner).insert(key);
    }
}

/// Whether the bug is active and `key` was marked since the last call.
#[must_use]
pub fn take(mutant: Mutant, key: u64) -> bool {
    is(mutant) && MARKS.lock().unwrap_or_else(PoisonError::into_inner).remove(&key)
}
