//! Loses a disk that holds more than 1 GiB. The other faults strike replicas that are copied in a moment, so they do not show
//! what a long copy does to a busy cluster. It takes minutes, and only the soak does it.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use tokio::time::Instant;

use super::stage::{Stage, names};
use super::{operator, process};
use crate::cluster::{Error, command, plain};
use crate::history::{Observation, Reading};

const STREAMS: u64 = 300;
const STREAM_BYTES: usize = 4 << 20;
const MIN_COPIED_BYTES: u64 = 1 << 30;

const REQUEST_LIMIT: Duration = Duration::from_secs(60);
const REBUILD_LIMIT: Duration = Duration::from_secs(600);

const TIER_AFTER: &str = "--tier-after";

/// Writes the data, rebuilds a node, reads the data there, and deletes it.
pub(crate) async fn strike(stage: &mut Stage) -> Result<(), Error> {
    // A rebuild does not copy what is in the cold tier.
    let usual_age = restart_with_tier_after(stage, "1d").await?;
    for number in 0..STREAMS {
        send(stage, Method::PUT, number, content(number)).await?;
    }
    let id = stage.pick(1)[0];
    rebuild(stage, id).await?;
    for number in 0..STREAMS {
        check(stage, id, number).await;
        send(stage, Method::DELETE, number, Bytes::new()).await?;
    }
    restart_with_tier_after(stage, &usual_age).await.map(drop)
}

/// Returns the earlier value.
async fn restart_with_tier_after(stage: &mut Stage, age: &str) -> Result<String, Error> {
    let mut earlier = None;
    for node in stage.cluster.nodes() {
        earlier = node.replace_flag(TIER_AFTER, age);
    }
    for id in 1..=stage.cluster.size() {
        let open = stage.begin("restart-rolling", names(&[id]));
        let marks = operator::marks(&stage.cluster, &[id]).await;
        let code = stage.cluster.node(id).hold().await.end().await?;
        stage.cluster.start_node(id).await?;
        let came = operator::wait_whole(stage, id, &marks).await;
        stage.end(open, true, format!("exit code {code:?}, then {came:?}"));
    }
    earlier.ok_or_else(|| Error::state(format!("the nodes have no {TIER_AFTER}")))
}

async fn rebuild(stage: &mut Stage, id: u32) -> Result<(), Error> {
    stage.make_time();
    if !operator::wait_at_rest(stage).await {
        return Err(Error::state("the cluster has not settled before the large rebuild"));
    }
    let open = stage.begin("wipe", names(&[id]));
    process::kill_now(stage, &[id]).await?;
    stage.cluster.node(id).empty().await?;
    let began = Instant::now();
    stage.cluster.start_node(id).await?;
    let is_rebuilt = async || {
        let has_data = stored_bytes(stage, id).await >= MIN_COPIED_BYTES;
        has_data && operator::settled_member(stage, id).await.is_some()
    };
    let is_rebuilt = stage.until(REBUILD_LIMIT, is_rebuilt).await;
    let mebibytes = stored_bytes(stage, id).await >> 20;
    let said = format!("n{id} has {mebibytes} MiB in its stores after {:.0?}", began.elapsed());
    println!("jepsen: {said}");
    let missing = (!is_rebuilt).then(|| said.clone());
    stage.observe(id, Observation::Rejoin { missing });
    let joined = operator::join(stage, id).await?;
    stage.end(open, true, format!("{said}; {joined}"));
    Ok(())
}

/// The space that a node's files take, without its journal.
async fn stored_bytes(stage: &Stage, id: u32) -> u64 {
    let data_dir = stage.cluster.node(id).data_dir().to_string_lossy();
    let printed = command::run("du", &["-sB1", "--exclude=journal", &data_dir]).await;
    // Files vanish while they are counted. The caller asks again.
    let printed = printed.unwrap_or_default();
    let bytes = printed.split_whitespace().next();
    bytes.and_then(|bytes| bytes.parse().ok()).unwrap_or_default()
}

fn name(number: u64) -> String {
    format!("ballast/{number}")
}

fn content(number: u64) -> Bytes {
    let mut bytes = vec![0; STREAM_BYTES];
    fastrand::Rng::with_seed(number).fill(&mut bytes);
    bytes.into()
}

/// Repeats a create or a delete until it has succeeded.
async fn send(stage: &Stage, method: Method, number: u64, body: Bytes) -> Result<(), Error> {
    let stream = name(number);
    let mut status = Err(String::new());
    let succeeds = async || {
        let response = plain::send(stage.cluster.node(1), method.clone(), &stream, &[], body.clone()).await;
        status = response.map(|response| response.head.status);
        // The response to an earlier attempt may have been lost.
        let is_gone = method == Method::DELETE && status == Ok(StatusCode::NOT_FOUND);
        is_gone || status.as_ref().is_ok_and(StatusCode::is_success)
    };
    match stage.until(REQUEST_LIMIT, succeeds).await {
        true => Ok(()),
        false => Err(Error::state(format!("{method} {stream}: {status:?}"))),
    }
}

async fn check(stage: &Stage, id: u32, number: u64) {
    let stream = name(number);
    let mut reading = Reading::Whole;
    let is_read = async || {
        reading = match plain::read(stage.cluster.node(id), &stream).await {
            Ok(read) if read.end.is_none() && read.start == content(number) => Reading::Whole,
            Ok(_) => Reading::Wrong,
            Err(error) => Reading::Failed(error),
        };
        !matches!(reading, Reading::Failed(_))
    };
    stage.until(REQUEST_LIMIT, is_read).await;
    let observation = Observation::Read {
        stream,
        is_stored: true,
        reading,
    };
    stage.observe(id, observation);
}
