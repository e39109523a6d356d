//! Fixed limits and timeouts.

use std::time::Duration;

/// Writes that one client may have queued for one group. Further ones are refused.
pub(crate) const MAX_WAITING_PROPOSALS: usize = 4096;

/// Most commands in one batch.
pub(crate) const MAX_BATCH_COMMANDS: usize = 1024;

/// A batch with this many payload bytes takes no further command.
pub(crate) const MAX_BATCH_BYTES: u64 = 8 * 1024 * 1024;

/// Nor does one with this part of the memory from which a node is short of it: 512 KiB at a budget of 256 MiB.
pub(crate) const BATCHES_PER_THRESHOLD: u64 = 256;

/// Room for the names and headers of a batch's commands, beside their payload.
pub(crate) const BATCH_OVERHEAD_BYTES: u64 = 4 * 1024 * 1024;

/// How often collected TTL renewals are proposed.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_millis(200);

/// A stream that expires sooner than this is renewed at once, and the read waits for that. Otherwise the renewal could be
/// held up while the group elects a leader, and the stream would expire right after it was read.
pub(crate) const RENEWAL_URGENT_MS: u64 = 5000;

/// TTL renewals collected between two rounds. Beyond that, a read waits for its own renewal.
pub(crate) const MAX_WAITING_RENEWALS: usize = 16_384;

/// Delay between a stream's expiry and its removal, so that renewals in flight still arrive.
pub(crate) const EXPIRY_GRACE_MS: u64 = 2000;

/// How long after an outage no writer timeout fires. Clients give up on a silent node within 5 s.
pub(crate) const WRITERS_RETURN_TIME: Duration = Duration::from_secs(6);
/// A longer pause between a leader's rounds counts as an outage.
pub(crate) const MAX_ROUND_GAP: Duration = Duration::from_secs(4);

/// Most expired streams that one command removes.
pub(crate) const EXPIRED_PER_COMMAND: usize = 256;

/// How often a store is maintained when no checkpoint triggers it.
pub(crate) const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(16);

/// Pause between two steps of maintenance, which lets writes through.
pub(crate) const MAINTENANCE_PAUSE: Duration = Duration::from_millis(5);

/// How often a group's leader checks for releases: messages to other groups about forks that are gone.
pub(crate) const RELAY_INTERVAL: Duration = Duration::from_secs(1);

/// Pause before a round of releases, so that others can join it.
pub(crate) const RELAY_PAUSE: Duration = Duration::from_millis(10);

/// How often a group's leader checks for references without a fork.
pub(crate) const REFERENCE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// Concurrent releases of one group.
pub(crate) const RELEASES_PER_ROUND: usize = 64;

/// References of one group that are checked in one round.
pub(crate) const REFERENCES_PER_ROUND: usize = 256;

/// Minimum age of a reference before it is checked. The fork of a younger one may not have been created yet.
pub(crate) const REFERENCE_PROBE_AGE_MS: u64 = 60_000;

/// Fork ids remembered as existing, so that they are not checked again.
pub(crate) const MAX_CONFIRMED_REFERENCES: usize = 65_536;

/// How long the response to a create that made no fork waits for the release of the source.
pub(crate) const RELEASE_WAIT: Duration = Duration::from_secs(1);

/// How often a leader checks for due work of subscriptions, unless it is triggered earlier.
pub(crate) const SUBSCRIPTION_INTERVAL: Duration = Duration::from_secs(1);

/// How often a leader counts its subscriptions for metrics, at most.
pub(crate) const SUBSCRIPTION_COUNT_INTERVAL: Duration = Duration::from_secs(10);
/// The entries that such a count reads at a time.
pub(crate) const COUNT_PAGE_ENTRIES: usize = 1024;
/// The pause after a count, as a multiple of the time that the count took.
pub(crate) const SUBSCRIPTION_COUNT_PAUSES: u32 = 200;

/// The pause after a round or a step that failed. It doubles with each further failure of the same step.
pub(crate) const SUBSCRIPTION_PAUSE: Duration = Duration::from_millis(100);

/// The longest pause before a message is sent again to a group that did not respond.
pub(crate) const LONGEST_GROUP_PAUSE: Duration = Duration::from_secs(1);

/// The longest pause before a failed step for a subscription is tried again.
pub(crate) const LONGEST_SUBSCRIPTION_PAUSE: Duration = Duration::from_secs(15);

/// Failed steps that a node remembers at a time. Further ones have no pause.
pub(crate) const MAX_PAUSES: usize = 131_072;

/// How long a step must keep failing before that is logged.
pub(crate) const FAILURE_REPORTED_AFTER: Duration = Duration::from_secs(10);

/// How long a node remembers a failed step that it does not repeat, because another node leads now.
pub(crate) const PAUSE_FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// How long the response to a delete waits for the removal of the subscription's watches.
pub(crate) const UNWATCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Streams that are read or watched for one subscription at a time.
pub(crate) const SUBSCRIPTION_STEPS_IN_FLIGHT: usize = 64;

/// The pause after a take that has found no stream, although one seemed to be ready.
pub(crate) const EMPTY_TAKE_PAUSE: Duration = Duration::from_millis(2);

/// Streams of one subscription that are watched in one round.
pub(crate) const WATCHES_PER_ROUND: usize = 10_000;
/// Watches that a group's subscriptions share at a time. Those for one group then go into the same few log entries.
pub(crate) const WATCHES_IN_FLIGHT: usize = 1024;

/// A page of a subscription's links with fewer than this is the last one, however long their names are.
pub(crate) const MIN_FULL_PAGE_LINKS: usize = 128;

/// How long a claim or a wake waits for optional stream positions.
pub(crate) const OPTIONAL_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Notifications that a group delivers in one round.
pub(crate) const NOTIFICATIONS_PER_ROUND: usize = 64;
/// The subscriptions that get one notification at a time.
pub(crate) const WATCHERS_PER_NOTIFICATION: usize = 256;
/// With long names and patterns, a round has fewer watchers.
pub(crate) const NOTIFIED_BYTES_PER_ROUND: usize = 256 * 1024;

/// Subscriptions that a group notifies at a time.
pub(crate) const NOTIFIES_IN_FLIGHT: usize = 1024;

/// How long a create waits for the removal of the links that a deleted subscription with its id has left.
pub(crate) const LEFTOVERS_TIMEOUT: Duration = Duration::from_secs(30);

/// Webhooks up to this size count against no budget, as their number is limited.
pub(crate) const UNRESERVED_WEBHOOK_BYTES: u64 = 4096;

/// Subscriptions that get their upkeep in one round, per group.
pub(crate) const UPKEEP_PER_ROUND: usize = 64;

/// How long a node uses the published keys of webhooks' signatures before it reads them again.
pub(crate) const KEYS_REREAD_AFTER: Duration = Duration::from_secs(1);

/// Streams that are listed at a time to find those that match a pattern.
pub(crate) const LISTED_PER_STEP: usize = 1000;

/// Webhooks that a node has in flight. It may have as many slow ones in addition.
pub(crate) const WEBHOOK_SLOTS: usize = 1024;

/// A small node has one slot per so much of its share for the bodies of webhooks, which is per 2 MiB of its memory. A receiver can
/// make a webhook take about 150 KiB, with its certificates and its response.
pub(crate) const WEBHOOK_BODY_BYTES_PER_SLOT: u64 = 32 * 1024;

/// Webhooks that a node has in flight for one tenant, without the slow ones.
pub(crate) const WEBHOOKS_IN_FLIGHT: usize = 256;
/// How many of them may go to one host.
pub(crate) const WEBHOOKS_PER_HOST: usize = 32;

/// The duration after which a webhook counts as slow. It may last as long as its lease, but must not hold up others.
pub(crate) const WEBHOOK_SLOW_AFTER: Duration = Duration::from_secs(30);

/// How often to check whether a slow webhook's response is still needed.
pub(crate) const SLOW_WEBHOOK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Slow webhooks that a node has in flight for one tenant. Further ones are aborted.
pub(crate) const SLOW_WEBHOOKS: usize = 512;
/// How many slow ones may go to one host.
pub(crate) const SLOW_WEBHOOKS_PER_HOST: usize = 128;

/// Due webhooks that a leader looks up in one round.
pub(crate) const WEBHOOKS_PER_ROUND: usize = 1024;

/// Webhooks that a node remembers as waiting for their host. Further ones are looked up again in each round.
pub(crate) const WEBHOOKS_WAITING: usize = 131_072;

/// How much of a source is read at a time to find where a fork leaves it.
pub(crate) const BOUNDARY_READ_BYTES: u64 = 1024 * 1024;

/// The most memory of such a read: JSON messages of two bytes have lengths of four.
pub(crate) const BOUNDARY_PAGE_MEMORY_BYTES: u64 = 3 * BOUNDARY_READ_BYTES;

/// Timeout for finding a fork's boundary in its source.
pub(crate) const BOUNDARY_TIMEOUT: Duration = Duration::from_secs(60);

/// Replicas count up to this many messages themselves when they apply a fork. Beyond that, the boundary is found by reading,
/// before the fork is proposed.
pub(crate) const NEAR_SUB_OFFSET: u64 = 1024;

/// The same holds if the source has more than this after the fork's offset, as its messages may be large.
pub(crate) const NEAR_BYTES: u64 = 256 * 1024;

/// Concurrent reads of stores on a node with much memory. They share tokio's 512 blocking threads with the work of applying entries.
pub(crate) const READS_IN_FLIGHT: usize = 128;

/// Estimated size of one stream in a list.
pub(crate) const LISTED_BYTES: u64 = 256;

/// The most memory of one stream in a list: it has its own name, its source's and a content type.
pub(crate) const MAX_LISTED_BYTES: u64 = 3 * 1024;

/// A read takes this much memory before it reserves any.
pub(crate) const UNRESERVED_BYTES: u64 = 64 * 1024;

/// The first reservation for a message beyond that. Each further one is four times as large. The excess is for messages of 1, 4
/// and 16 MiB with their framing.
pub(crate) const LARGE_MESSAGE_BYTES: u64 = 1025 * 1024;

/// Batches of one group that may be in flight from this node. With this many, hardly any write waits for earlier ones. The
/// journal and Raft coalesce entries that arrive meanwhile anyway. With a limit of 2, eight writers are a sixth slower.
pub(crate) const BATCHES_IN_FLIGHT: usize = 8;

/// Batches of one group that may be in flight once they have a full one's size together. More of them would only
/// take memory.
pub(crate) const LARGE_BATCHES_IN_FLIGHT: usize = 2;

/// Timeout of a write, including retries with several leaders.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(15);

/// Deadline for writes during shutdown. By then, leadership has been transferred to other nodes.
pub(crate) const SHUTDOWN_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of one attempt to run a command in the meta group. Its commands are few and small, so it is cheap to retry. A
/// batch of writes has no such timeout: as long as the same replica leads, the batch is in its log, and a second copy would
/// only slow it down.
pub(crate) const COMMAND_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for each step of a read: the read barrier, a free thread, the response of another node.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a read waits for the cold tier's bucket.
pub(crate) const TIERED_READ_TIMEOUT: Duration = Duration::from_secs(4);

/// A follower that needs longer than this to reach a read index forwards reads until it has caught up.
pub(crate) const MAX_READ_LAG: Duration = Duration::from_secs(1);

/// Reads of one group that may wait for the next round of the read barrier.
pub(crate) const MAX_WAITING_READS: usize = 65_536;

/// Pause before a leader is asked again.
pub(crate) const LEADER_PAUSE: Duration = Duration::from_millis(50);

/// Longest wait for a change of a stream on another node. Then the caller asks again.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// How often a node asks the others for their versions and clocks.
pub(crate) const SURVEY_INTERVAL: Duration = Duration::from_secs(10);

/// How often a node asks the others for their clocks while there is no agreed time of day.
pub(crate) const CLOCK_PAUSE: Duration = Duration::from_millis(250);

/// Timeout of a request for another node's versions and clocks.
pub(crate) const SURVEY_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a leader's entries keep waiting after its majority has stopped acknowledging it. A full link drops heartbeats for a
/// moment. Proposing the entries again would then double its load, and hide how long they have waited.
pub(crate) const UNACKNOWLEDGED_GRACE: Duration = Duration::from_secs(2);

/// How often a node checks whether the others respond.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(1);

/// With fewer than three clocks, how long a stream must have been expired before it is removed for good. Otherwise a clock
/// that was wrong for a moment could delete streams.
pub(crate) const REMOVAL_CONFIRM_TIME: Duration = Duration::from_secs(600);

/// With fewer than three clocks, how long a stream must have been expired before a create replaces it. This is shorter than
/// [`REMOVAL_CONFIRM_TIME`] because the client waits, and machines set their clocks within a minute after they start.
pub(crate) const CREATE_CONFIRM_TIME: Duration = Duration::from_secs(60);

/// How often a group with TTLs writes the steady clock to its log at least. A restart takes back no more time than this.
pub(crate) const STEADY_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How often a group without deadlines writes the steady clock to its log at least. Its messages may get an age limit later.
pub(crate) const IDLE_STEADY_LOG_INTERVAL: Duration = Duration::from_secs(3600);

/// How often a follower asks for the leader's steady clock at least. Machines' clocks drift by less than a millisecond meanwhile.
pub(crate) const CLOCK_SYNC_INTERVAL: Duration = Duration::from_secs(10);

/// On a full disk, a group accepts writes as long as its store has this much free space inside its file. That is several
/// times what can be accepted until the next check.
pub(crate) const MIN_REUSABLE_BYTES: u64 = 32 * 1024 * 1024;

/// How often a group does its background work.
pub(crate) const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

/// Budget of the journal's cache of recent entries, for all groups. It has the entries that are about to be applied or sent
/// to followers. Followers that lag further read from the operating system's page cache.
pub(crate) const JOURNAL_CACHE_BYTES: u64 = 16 * 1024 * 1024;

/// The most policies in a cluster. With quotas, every node reads all of them from every group once a second.
pub(crate) const MAX_POLICIES: usize = 1000;

/// How long a round of reading quotas waits for a group, before it uses the group's last totals.
pub(crate) const QUOTA_READ_TIMEOUT: Duration = Duration::from_millis(900);

/// How long that read waits for the group's leader, before it uses what the replica has.
pub(crate) const QUOTA_BARRIER_TIMEOUT: Duration = Duration::from_millis(600);

/// How many streams one command trims, and to how many it applies a changed policy.
pub(crate) const SWEPT_PER_COMMAND: u32 = 256;

/// How far before its target a sweep first searches for a message boundary.
pub(crate) const SWEEP_LOOK_BACK_BYTES: u64 = 4096;

/// How long a sweep searches for one stream's boundary. A fork's may be in a group that is unavailable.
pub(crate) const SWEEP_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a request waits for the new owner of a slot that a split has taken.
pub(crate) const REROUTE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often it tries the old owner meanwhile.
pub(crate) const REROUTE_PAUSE: Duration = Duration::from_millis(100);

/// The size of a chunk of a store's copy, and the most chunks that one copy may have in flight.
pub(crate) const COPY_CHUNK_BYTES: usize = 1024 * 1024;
pub(crate) const MAX_COPY_WINDOW: usize = 8;

/// How long replicas keep their log and their view of the store for a copy whose receiver they do not hear from.
pub(crate) const COPY_SESSION_TIMEOUT: Duration = Duration::from_secs(5 * 60);
