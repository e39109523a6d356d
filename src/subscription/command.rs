//! Commands and replies in the Raft log. They are protobuf, so fields can be added. An action is only proposed once the
//! cluster version supports it.

use std::collections::BTreeMap;

use crate::config::Config;
use crate::error::{Code, Refusal};
use crate::error::{STILL_DELETING, SubscriptionFailure};
use crate::headers::Headers;
use crate::queue::{Names, Report, Skip, Take};
use crate::secrets::{Secrets, Seed};
use crate::state::{Owner, Subscription};
use crate::watch::{Notification, Pattern, StreamPosition, Watcher};

/// A subscription command for one group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// The subscription's id, or the stream's name for actions in a stream's group.
    #[prost(string, tag = "1")]
    pub key: String,
    /// A random number from the proposer, since the rules must be deterministic. It makes wake ids unguessable.
    #[prost(fixed64, tag = "2")]
    pub draw: u64,
    /// A second random number, like `draw`.
    #[prost(fixed64, tag = "3")]
    pub second_draw: u64,
    /// The action.
    #[prost(
        oneof = "Action",
        tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31"
    )]
    pub action: Option<Action>,
}

impl Command {
    /// Whether a full disk must accept an encoded command. Copies nothing, as a command may name megabytes of streams.
    #[must_use]
    pub fn is_essential(encoded: &[u8]) -> bool {
        #[derive(PartialEq, prost::Message)]
        struct Essential {
            #[prost(message, optional, tag = "5")]
            delete: Option<Nothing>,
            /// A webhook is posted until its result is recorded.
            #[prost(message, optional, tag = "14")]
            deliver: Option<Nothing>,
            #[prost(message, optional, tag = "19")]
            drop_pattern: Option<Nothing>,
            /// Until a recovery has restored the subscriptions, nobody can delete anything.
            #[prost(message, optional, tag = "23")]
            restore: Option<Nothing>,
            /// Otherwise a worker would lose its leases, and its work would be done again.
            #[prost(message, optional, tag = "29")]
            report: Option<Nothing>,
        }
        <Essential as prost::Message>::decode(encoded).is_ok_and(|command| command != Essential::default())
    }
}

/// The action of a command.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[allow(clippy::large_enum_variant, reason = "a command is decoded, applied and dropped")]
pub enum Action {
    /// Create a subscription, or confirm an identical one.
    #[prost(message, tag = "4")]
    Create(Create),
    /// Delete the subscription.
    #[prost(message, tag = "5")]
    Delete(Nothing),
    /// Link named streams.
    #[prost(message, tag = "6")]
    Link(StreamPositions),
    /// Unlink a named stream.
    #[prost(message, tag = "7")]
    Unlink(Unlink),
    /// Link existing streams that match the pattern.
    #[prost(message, tag = "8")]
    Match(Match),
    /// A stream has changed.
    #[prost(message, tag = "9")]
    Notify(Notify),
    /// Watches were set.
    #[prost(message, tag = "10")]
    Watching(Watching),
    /// A worker claims the wake.
    #[prost(message, tag = "11")]
    Claim(Claim),
    /// A worker reports progress, or that it is done.
    #[prost(message, tag = "12")]
    Acknowledge(Acknowledge),
    /// A worker releases the wake.
    #[prost(message, tag = "13")]
    Release(Fence),
    /// An attempt to deliver the wake has ended.
    #[prost(message, tag = "14")]
    Deliver(Deliver),
    /// End the wake if its lease has expired.
    #[prost(message, tag = "15")]
    Expire(Nothing),
    /// In a stream's group: notify this subscription of the next change.
    #[prost(message, tag = "16")]
    Watch(Watcher),
    /// In a stream's group: remove the watches that were notified.
    #[prost(message, tag = "17")]
    Settle(Notification),
    /// In every group: link new streams that match.
    #[prost(message, tag = "18")]
    SetPattern(Pattern),
    /// In every group: stop linking streams that match.
    #[prost(message, tag = "19")]
    DropPattern(Pattern),
    /// Store the cluster's secrets, unless it has some. They are never part of a reply.
    #[prost(message, tag = "20")]
    KeepSecrets(Secrets),
    /// Publish a new webhook signing key, to be used later. This and `TurnKeys` need cluster version 4.
    #[prost(message, tag = "21")]
    RotateKey(Seed),
    /// Take the step of the rotation that is due.
    #[prost(message, tag = "22")]
    TurnKeys(Nothing),
    /// Reset links to their positions in a restored backup. A recovery proposes it too.
    #[prost(message, tag = "23")]
    Restore(StreamPositions),
    /// Replaces `Watching`. This and all later actions need cluster version 5.
    #[prost(message, tag = "24")]
    Watched(Watched),
    /// Repair the next page of the group's subscriptions, after the upgrade to version 5.
    #[prost(message, tag = "25")]
    Repair(Nothing),
    /// Set the watches of the active links and of these again. Never in a log: `Repair` runs it.
    #[prost(message, tag = "26")]
    Rewatch(Rewatch),
    /// Change how wakes are delivered.
    #[prost(message, tag = "27")]
    Update(Update),
    /// A worker leases streams that are ready. This and all later actions are for worker subscriptions.
    #[prost(message, tag = "28")]
    Take(Take),
    /// A worker says how far it has handled its streams.
    #[prost(message, tag = "29")]
    Report(Report),
    /// An operator ends the delays of failing streams.
    #[prost(message, tag = "30")]
    Retry(Names),
    /// An operator passes over the message at which a stream fails.
    #[prost(message, tag = "31")]
    Skip(Skip),
}

impl Action {
    /// Whether the action needs [`crate::Rules::has_workers`].
    #[must_use]
    pub fn needs_workers(&self) -> bool {
        match self {
            Self::Create(create) => create.config.is_worker || create.config.from_start,
            Self::Watch(watcher) => watcher.stays,
            Self::Take(_) | Self::Report(_) | Self::Retry(_) | Self::Skip(_) => true,
            _ => false,
        }
    }

    /// The streams that the action names.
    #[must_use]
    pub fn streams(&self) -> Vec<&String> {
        match self {
            Self::Link(link) | Self::Restore(link) => link.streams.iter().collect(),
            Self::Unlink(unlink) => vec![&unlink.stream],
            Self::Match(scan) => scan.found.streams.iter().collect(),
            Self::Notify(change) => vec![&change.stream],
            Self::Rewatch(rewatch) => rewatch.streams.iter().collect(),
            Self::Watching(watching) | Self::Watched(Watched { watching, .. }) => {
                watching.set.streams.iter().chain(&watching.moved.streams).collect()
            }
            Self::Claim(claim) => claim.seen.streams.iter().collect(),
            Self::Acknowledge(report) => {
                let acked = report.acks.iter().map(|ack| &ack.stream);
                acked.chain(&report.seen.streams).collect()
            }
            Self::Report(report) => report.streams.iter().map(|progress| &progress.stream).collect(),
            Self::Retry(names) => names.streams.iter().collect(),
            Self::Skip(skip) => vec![&skip.stream],
            _ => Vec::new(),
        }
    }
}

/// An action or a response without fields.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Nothing {}

/// See [`Action::Create`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Create {
    /// The wanted configuration.
    #[prost(message, required, tag = "1")]
    pub config: Config,
    /// See [`Subscription::base_url`].
    #[prost(string, tag = "2")]
    pub base_url: String,
    /// The named streams, in the order of [`Config::streams`].
    #[prost(message, repeated, tag = "3")]
    pub seen: Vec<StreamPosition>,
    /// See [`Subscription::owner`].
    #[prost(message, optional, tag = "4")]
    pub owner: Option<Owner>,
    /// Whether an existing subscription gets this owner.
    #[prost(bool, tag = "5")]
    pub takes_over: bool,
    /// See [`StreamPositions::spellings`].
    #[prost(btree_map = "string, string", tag = "6")]
    pub spellings: BTreeMap<String, String>,
    /// See [`Subscription::base_url_is_node`].
    #[prost(bool, tag = "7")]
    pub base_url_is_node: bool,
}

/// Stream names and their observed positions.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StreamPositions {
    /// The names.
    #[prost(string, repeated, tag = "1")]
    pub streams: Vec<String>,
    /// The positions, in the same order.
    #[prost(message, repeated, tag = "2")]
    pub seen: Vec<StreamPosition>,
    /// The client's spelling of each name, if it is a valid URL path but not the canonical one. Workers compare names
    /// as text. From cluster version 4 on.
    #[prost(btree_map = "string, string", tag = "3")]
    pub spellings: BTreeMap<String, String>,
}

/// See [`Action::Update`]. Absent fields stay as they are.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Update {
    /// See [`Config::webhook_url`].
    #[prost(string, optional, tag = "1")]
    pub webhook_url: Option<String>,
    /// Replaces all headers.
    #[prost(message, optional, tag = "2")]
    pub webhook_headers: Option<Headers>,
    /// See [`Config::pending_only`].
    #[prost(bool, optional, tag = "3")]
    pub pending_only: Option<bool>,
    /// The caller. It becomes the owner if the URL changes, so that revoking its token stops those webhooks.
    #[prost(message, optional, tag = "4")]
    pub login: Option<Owner>,
}

/// See [`Action::Unlink`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Unlink {
    /// The name.
    #[prost(string, tag = "1")]
    pub stream: String,
}

/// See [`Action::Match`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Match {
    /// The number of the subscription that started the scan.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The streams that match.
    #[prost(message, required, tag = "2")]
    pub found: StreamPositions,
    /// Whether this is the scan's last page.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
}

/// See [`Action::Notify`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notify {
    /// The subscription that watched.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The stream.
    #[prost(string, tag = "2")]
    pub stream: String,
    /// The stream after the change.
    #[prost(message, required, tag = "3")]
    pub seen: StreamPosition,
    /// Whether the stream is new and matches the pattern.
    #[prost(bool, tag = "4")]
    pub is_match: bool,
}

/// See [`Action::Watching`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Watching {
    /// The subscription for which they were set.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The streams that are now watched, at these positions.
    #[prost(message, required, tag = "2")]
    pub set: StreamPositions,
    /// The streams that had already changed, at their new positions.
    #[prost(message, required, tag = "3")]
    pub moved: StreamPositions,
}

/// See [`Action::Watched`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Watched {
    /// The results of the watch commands.
    #[prost(message, required, tag = "1")]
    pub watching: Watching,
    /// [`Subscription::unlinks`] before the commands were sent. The watch of a stream that was unlinked and linked
    /// again may have fired already.
    #[prost(uint64, tag = "2")]
    pub unlinks: u64,
}

/// See [`Action::Rewatch`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rewatch {
    /// Quiet links to watch again.
    #[prost(string, repeated, tag = "1")]
    pub streams: Vec<String>,
    /// Whether to scan for unlinked streams that match the pattern.
    #[prost(bool, tag = "2")]
    pub rescans: bool,
}

/// See [`Action::Claim`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Claim {
    /// The worker's name.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// The positions of linked streams at the time of the claim.
    #[prost(message, required, tag = "2")]
    pub seen: StreamPositions,
}

/// Identifies a wake. Only its holder knows these values.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Fence {
    /// The subscription's number, from the token.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The wake's generation.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// The wake's id.
    #[prost(string, tag = "3")]
    pub wake_id: String,
}

/// Acknowledges everything before `position`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Ack {
    /// The stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// The position in the stream.
    #[prost(uint64, tag = "2")]
    pub position: u64,
}

/// See [`Action::Acknowledge`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Acknowledge {
    /// The wake that the worker has.
    #[prost(message, required, tag = "1")]
    pub fence: Fence,
    /// The worker's acks. They are applied atomically.
    #[prost(message, repeated, tag = "2")]
    pub acks: Vec<Ack>,
    /// Whether the worker is done, which ends the wake.
    #[prost(bool, tag = "3")]
    pub done: bool,
    /// The positions of linked streams at the time of the request.
    #[prost(message, required, tag = "4")]
    pub seen: StreamPositions,
    /// Whether the request came as a webhook's callback.
    #[prost(bool, tag = "5")]
    pub is_callback: bool,
}

/// How an attempt to deliver a wake ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Delivery {
    /// The attempt failed, and another one follows.
    Failed = 0,
    /// The receiver accepted the webhook, or the event was appended.
    Accepted = 1,
    /// The receiver reported all work as done.
    Done = 2,
}

/// See [`Action::Deliver`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Deliver {
    /// The wake that was delivered.
    #[prost(message, required, tag = "1")]
    pub fence: Fence,
    /// How it ended.
    #[prost(enumeration = "Delivery", tag = "2")]
    pub delivery: i32,
    /// Why it failed.
    #[prost(string, tag = "3")]
    pub failure: String,
    /// The status of the webhook's response: see [`crate::Answer::status`]. `None` if the webhook was not posted.
    #[prost(uint32, optional, tag = "4")]
    pub status: Option<u32>,
}

/// The reply to a command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Reply {
    /// The response.
    #[prost(oneof = "Response", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub response: Option<Response>,
}

/// See [`Reply`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Response {
    /// The command succeeded.
    #[prost(message, tag = "1")]
    Done(Nothing),
    /// The command was refused.
    #[prost(message, tag = "2")]
    Refused(Refused),
    /// The subscription after a create or a claim.
    #[prost(message, boxed, tag = "3")]
    Subscription(Box<Subscription>),
    /// Whether another wake follows an acknowledgement.
    #[prost(bool, tag = "4")]
    NextWake(bool),
    /// The stream has changed since the watcher's position, so no watch was set.
    #[prost(message, tag = "5")]
    Moved(StreamPosition),
    /// The streams of a report that its worker no longer has.
    #[prost(message, tag = "6")]
    Lost(Names),
    /// Whether a worker subscription keeps the watch that has notified it.
    #[prost(bool, tag = "7")]
    KeepsWatch(bool),
}

/// The wire format of a [`Refusal`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Refused {
    #[prost(uint32, tag = "1")]
    code: u32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(string, optional, tag = "3")]
    holder: Option<String>,
    #[prost(uint64, tag = "4")]
    generation: u64,
}

impl From<Refusal> for Reply {
    fn from(refusal: Refusal) -> Self {
        let (holder, generation) = refusal.holder.unzip();
        Response::Refused(Refused {
            code: refusal.code.number(),
            message: refusal.message,
            holder,
            generation: generation.unwrap_or_default(),
        })
        .into()
    }
}

impl From<Response> for Reply {
    fn from(response: Response) -> Self {
        Self {
            response: Some(response),
        }
    }
}

impl From<Result<Response, Refusal>> for Reply {
    fn from(result: Result<Response, Refusal>) -> Self {
        result.map_or_else(Self::from, Self::from)
    }
}

impl Reply {
    /// The response, or the refusal.
    ///
    /// # Errors
    /// The command's [`Refusal`], or an internal one if the reply is of an unknown kind.
    pub fn into_result(self) -> Result<Response, Refusal> {
        match self.response {
            Some(Response::Refused(refused)) => Err(Refusal {
                code: Code::from_number(refused.code).unwrap_or(Code::Internal),
                message: refused.message,
                holder: refused.holder.map(|holder| (holder, refused.generation)),
            }),
            Some(response) => Ok(response),
            None => Err(Refusal::new(Code::Internal, "a command had no reply")),
        }
    }

    /// As [`Self::into_result`], and recognises the reasons for which the stored form has only a text.
    pub fn decode_result(self) -> Result<Response, SubscriptionFailure> {
        self.into_result()
            .map_err(|refusal| match (refusal.code, refusal.message.as_str()) {
                (Code::Unavailable, STILL_DELETING) => SubscriptionFailure::StillDeleting,
                _ => refusal.into(),
            })
    }
}

impl StreamPositions {
    /// Iterates over names and positions.
    pub fn pairs(&self) -> impl Iterator<Item = (&String, &StreamPosition)> {
        self.streams.iter().zip(&self.seen)
    }
}

impl FromIterator<(String, StreamPosition)> for StreamPositions {
    fn from_iter<T: IntoIterator<Item = (String, StreamPosition)>>(pairs: T) -> Self {
        let (streams, seen) = pairs.into_iter().unzip();
        Self {
            streams,
            seen,
            spellings: BTreeMap::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn essential_command_is_recognized_without_decoding() {
        let positions = StreamPositions::from_iter([("a".to_owned(), StreamPosition::default())]);
        for (action, is_essential) in [
            (Action::Delete(Nothing {}), true),
            (Action::Deliver(Deliver::default()), true),
            (Action::DropPattern(Pattern::default()), true),
            (Action::Restore(positions.clone()), true),
            (Action::Link(positions), false),
        ] {
            let command = Command {
                action: Some(action),
                ..Command::default()
            };
            assert_eq!(Command::is_essential(&command.encode_to_vec()), is_essential);
        }
    }
}
