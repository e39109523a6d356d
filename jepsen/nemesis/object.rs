//! Removes an object of the cold tier, or flips one bit in it. A scrub must name the stream, and readers must learn where to
//! go on. Then the object is put back, by hand or from a backup, and the cluster must be whole again.

use std::time::Duration;

use super::canary::Canary;
use super::operator;
use super::stage::Stage;
use crate::cluster::Error;
use crate::history::Observation;

/// More than half of the largest object. Otherwise the leader might repack it just then, which would undo the damage.
const CANARY_BYTES: usize = 5 << 20;

/// Time limit for a scrub that reaches all nodes.
const SCRUB_LIMIT: Duration = Duration::from_secs(60);

pub(super) async fn strike(stage: &mut Stage) -> Result<(), Error> {
    if !operator::wait_at_rest(stage).await {
        return Ok(());
    }
    let id = stage.rng.u32(1..=stage.cluster.size());
    let Some(canary) = Canary::create(stage, id, CANARY_BYTES).await else {
        return Ok(());
    };
    if !canary.wait_tiered(stage, id).await {
        return Ok(());
    }
    let folder = tempfile::tempdir().map_err(Error::io("a directory for a backup"))?;
    let backup = folder.path().to_string_lossy();
    let has_backup = stage.rng.bool() && operator::demand(stage, id, &["backup", &backup]).await;

    let removes = stage.rng.bool();
    let open = stage.begin(if removes { "object-loss" } else { "object-damage" }, Vec::new());
    // An interrupted upload may have left a second object with the same bytes.
    let mut originals = Vec::new();
    stage.cluster.bucket()?.lock()?.objects.retain(|key, object| {
        let Some(at) = canary.find_in(object) else {
            return true;
        };
        let mut bytes = object.to_vec();
        bytes[at] ^= 1;
        originals.push((key.clone(), std::mem::replace(object, bytes.into())));
        !removes
    });
    if originals.is_empty() {
        stage.end(open, false, format!("no object has the bytes of {}", canary.stream));
        return Ok(());
    }
    let keys = Vec::from_iter(originals.iter().map(|(key, _)| key.as_str())).join(" ");
    scrub(stage, id, &canary).await;
    canary.observe(stage, id, false).await;

    let how = if has_backup {
        operator::demand(stage, id, &["tier", "repair", "--from", &backup]).await;
        "repaired from a backup"
    } else {
        stage.cluster.bucket()?.lock()?.objects.extend(originals);
        "put back"
    };
    operator::demand(stage, id, &["scrub"]).await;
    canary.observe(stage, id % stage.cluster.size() + 1, true).await;
    canary.delete(stage, id).await;
    stage.end(open, true, format!("{keys}, {how}"));
    Ok(())
}

/// Records the result of the first scrub that runs to its end.
async fn scrub(stage: &Stage, id: u32, canary: &Canary) {
    let (mut passed, mut said) = (false, String::new());
    let is_complete = async || {
        let result = stage.cluster.node(id).operate(&["scrub"]).await;
        passed = result.is_ok();
        said = result.unwrap_or_else(|error| error.to_string());
        !["was not verified", "no end within"]
            .iter()
            .any(|text| said.contains(text))
    };
    stage.until(SCRUB_LIMIT, is_complete).await;
    let stream = canary.stream.clone();
    stage.observe(id, Observation::ScrubOfLoss { stream, passed, said });
}
