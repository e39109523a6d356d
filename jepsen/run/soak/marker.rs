//! A stream that lives for one round. After its delete and an erasure, no file of a node or of the tier may have its bytes.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::Method;
use weir_test_kit::s3;

use super::finished::{delete, patiently};
use super::keeper::noise;
use crate::cluster::{Error, Setup, TIER_FOLDER, plain};
use crate::history::Observation;
use crate::nemesis::{Stage, operator};

/// Several copies of one pattern, so that no boundary of a page or block hides it.
const PATTERN_BYTES: u64 = 32;
const FILLER_BYTES: u64 = 3000;
const COPIES: u64 = 3;

pub(super) struct Marker {
    stream: String,
    pattern: Vec<u8>,
}

impl Marker {
    pub(super) async fn create(stage: &Stage, round: u64) -> Result<Self, Error> {
        let (stream, pattern) = (format!("marker/{round}"), Vec::from_iter(noise(round, PATTERN_BYTES)));
        let part = |copy: u64| noise(!(round * COPIES + copy), FILLER_BYTES).chain(pattern.clone());
        let content = Bytes::from_iter((0..COPIES).flat_map(part));
        let create = async || {
            let response = plain::send(stage.cluster.node(1), Method::PUT, &stream, &[], content.clone()).await?;
            let status = response.head.status;
            status.is_success().then_some(()).ok_or_else(|| status.to_string())
        };
        patiently(stage, create).await?;
        Ok(Self { stream, pattern })
    }

    pub(super) async fn erase(self, stage: &Stage, setup: &Setup) -> Result<(), Error> {
        let tier = setup.minio.iter().map(|dir| dir.join(s3::BUCKET).join(TIER_FOLDER));
        let dirs = Vec::from_iter(
            stage
                .cluster
                .members()
                .map(|node| node.data_dir().to_owned())
                .chain(tier),
        );
        let holders = || tokio::task::block_in_place(|| Vec::from_iter(dirs.iter().flat_map(|dir| self.holders(dir))));
        // Data that moves may be missed once.
        if holders().is_empty() && holders().is_empty() {
            return Err(Error::state(
                "the search for a marker does not find it before its delete",
            ));
        }
        delete(stage, &self.stream).await?;
        if operator::demand(stage, 1, &["erase", "--wait"]).await {
            let (command, left) = ("erase --wait".to_owned(), holders());
            let (passed, said) = (left.is_empty(), format!("{} is left in {left:?}", self.stream));
            stage.observe(1, Observation::Command { command, passed, said });
        }
        Ok(())
    }

    /// The files at or below a path that have the pattern. Some vanish meanwhile.
    fn holders(&self, path: &Path) -> Vec<PathBuf> {
        if let Ok(entries) = std::fs::read_dir(path) {
            return entries
                .flatten()
                .flat_map(|entry| self.holders(&entry.path()))
                .collect();
        }
        let found = std::fs::read(path).is_ok_and(|bytes| memchr::memmem::find(&bytes, &self.pattern).is_some());
        Vec::from_iter(found.then(|| path.to_owned()))
    }
}
