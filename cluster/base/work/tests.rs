use std::sync::Arc;
use std::time::Duration;

use tokio::time::advance;
use weir_proto::control as pb;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn copy() -> (Arc<WorkBoard>, WorkProgress) {
    let board = Arc::<WorkBoard>::default();
    let progress = board.begin(WorkKind::Copy, Some(3));
    progress.set(0, 100_000);
    progress.step("copying");
    (board, progress)
}

fn batch(board: &WorkBoard) -> pb::WorkBatch {
    board.report().remove(0)
}

fn entry(board: &WorkBoard) -> pb::WorkEntry {
    batch(board).entries.remove(0)
}

fn figures(board: &WorkBoard) -> (u64, u64) {
    (entry(board).done_bytes, entry(board).total_bytes)
}

async fn run(progress: &WorkProgress, seconds: u64, bytes_per_second: u64) {
    for _ in 0..seconds {
        advance(SECOND).await;
        progress.advance(bytes_per_second);
    }
}

#[tokio::test(start_paused = true)]
async fn done_never_exceeds_total() {
    let (board, progress) = copy();
    progress.set(700, 500);
    assert_eq!(figures(&board), (700, 700));
}

#[tokio::test(start_paused = true)]
async fn speed_follows_recent_progress_and_ends_with_it() {
    let (board, progress) = copy();
    run(&progress, 1, 1000).await;
    assert_eq!(entry(&board).bytes_per_second, 0, "one sample is no speed");
    run(&progress, 40, 1000).await;
    assert_eq!(entry(&board).bytes_per_second, 1000);
    run(&progress, 40, 100).await;
    assert_eq!(entry(&board).bytes_per_second, 100);
    run(&progress, 15, 0).await;
    assert_eq!(entry(&board).bytes_per_second, 0);
    assert_eq!(batch(&board).bytes_per_second, 0);
    run(&progress, 2, 500).await;
    assert_eq!(entry(&board).bytes_per_second, 500, "the stall does not count");
}

#[tokio::test(start_paused = true)]
async fn wait_lasts_until_next_figures_or_step() {
    let (board, progress) = copy();
    run(&progress, 3, 1000).await;
    progress.wait(Wait::Room { missing_bytes: 9 });
    let waiting = entry(&board);
    assert_eq!((waiting.waits_for.as_str(), waiting.missing_bytes), ("room", 9));
    assert_eq!(waiting.bytes_per_second, 0);
    progress.set(50_000, 100_000);
    assert_eq!(entry(&board).waits_for, "");
    assert_eq!(batch(&board).bytes_per_second, 1000, "resuming is no speed");
    progress.wait(Wait::Source);
    progress.step("copying");
    assert_eq!(entry(&board).waits_for, "");
    assert_eq!(figures(&board), (50_000, 100_000), "it is the same step");
}

#[tokio::test(start_paused = true)]
async fn batch_remembers_ended_steps_and_entries_until_it_is_empty() {
    let (board, first) = copy();
    let second = board.begin(WorkKind::Copy, Some(4));
    run(&first, 3, 30_000).await;
    first.step("verifying");
    assert_eq!(figures(&board), (0, 10_000));
    assert_eq!(batch(&board).ended_bytes, 90_000);
    first.advance(5);
    drop(first);
    assert_eq!(entry(&board).group, Some(4));
    assert_eq!(batch(&board).ended_bytes, 90_005);
    assert!(batch(&board).bytes_per_second >= 30_000);
    drop(second);
    assert_eq!(board.report(), []);
    let _next = board.begin(WorkKind::Copy, None);
    assert_eq!(batch(&board).ended_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn starting_over_discards_progress_and_keeps_last_reason() {
    let (board, progress) = copy();
    run(&progress, 3, 1000).await;
    progress.step("verifying");
    progress.set(10, 3000);
    progress.start_over("the source has restarted".to_owned());
    progress.start_over("a checksum differs".to_owned());
    assert_eq!(figures(&board), (0, 3000));
    assert_eq!(batch(&board).ended_bytes, 0);
    assert_eq!(entry(&board).restarts, 2);
    assert_eq!(entry(&board).restart_reason, "a checksum differs");
}
