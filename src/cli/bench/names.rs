//! The names of a run's streams.

use std::hash::{BuildHasher as _, RandomState};

use super::target::Target;

/// Names the streams of one run, by their numbers.
pub(super) struct Names {
    target: Target,
    prefix: String,
    /// Replaces each number by a random one.
    scatter: Option<RandomState>,
}

impl Names {
    /// With a prefix, the streams are numbered, so that later runs and other programs can find them. Otherwise the names are random,
    /// as an application's are. Consecutive names would share the pages of a server's index, and hide what those cost.
    pub(super) fn new(target: Target, prefix: Option<String>) -> Self {
        let random = RandomState::new();
        match prefix {
            Some(prefix) => Self {
                target,
                prefix,
                scatter: None,
            },
            None => Self {
                target,
                prefix: format!("bench-{:016x}", random.hash_one(std::process::id())),
                scatter: Some(random),
            },
        }
    }

    /// The path of a stream.
    pub(super) fn path(&self, number: u64) -> String {
        let number = self.scatter.as_ref().map_or(number, |random| random.hash_one(number));
        self.target.path(&self.prefix, number)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_random_unless_a_prefix_is_given() {
        let numbered = Names::new(Target::Weir, Some("run-1".to_owned()));
        assert_eq!(numbered.path(7), "/v1/stream/run-1-7");

        let random = Names::new(Target::Weir, None);
        let paths = Vec::from_iter((10..100).map(|number| random.path(number)));
        assert!(!paths.is_sorted());
        assert_eq!(BTreeSet::from_iter(&paths).len(), paths.len());
        assert_eq!(random.path(10), paths[0]);
        assert_ne!(Names::new(Target::Weir, None).path(10), paths[0]);
    }
}
