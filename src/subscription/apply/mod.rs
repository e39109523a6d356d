//! The state machine of one subscription.
//!
//! | file | contents |
//! |---|---|
//! | `wake` | how wakes begin and end |
//! | `links` | linking streams, and tracking their changes |
//! | `worker` | claim, acknowledge, release |
//! | `update` | updates of the delivery settings |
//! | `delivery` | the results of webhooks and events |
//! | `queue` | all commands of a worker subscription |

mod delivery;
mod links;
mod queue;
mod update;
mod wake;
mod worker;

use crate::command::{Action, Command, Create, Response, StreamPositions};
use crate::error::{Code, Refusal};
use crate::limits::{EPOCHS_PER_LEASE, MATCH_GRACE_MS};
use crate::queue::Queue;
use crate::rules::Rules;
use crate::state::Subscription;

/// The time of a log entry, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// The steady clock, for leases and backoff.
    pub steady: u64,
    /// The wall clock.
    pub wall: u64,
}

/// The time, the rules and the random numbers of a command.
pub(crate) struct Context {
    pub(crate) now: u64,
    pub(crate) wall: u64,
    pub(crate) rules: Rules,
    pub(crate) random: (u64, u64),
    /// Whether the subscription may have links that are not quiet, and were not loaded.
    pub(crate) is_excerpt: bool,
}

impl Context {
    fn of(command: &Command, now: Now, rules: Rules) -> Self {
        Self {
            now: now.steady,
            wall: now.wall,
            rules,
            random: (command.draw, command.second_draw),
            is_excerpt: false,
        }
    }
}

/// The effect of a command on a subscription.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// The subscription stays as it was.
    None,
    /// The subscription is new or has changed.
    Put(Box<Subscription>),
    /// The subscription is removed.
    Remove,
}

impl Subscription {
    /// Applies a command. `before` is the subscription with the command's key, if it exists.
    pub fn apply(
        before: Option<Self>,
        command: Command,
        now: Now,
        rules: Rules,
    ) -> (Change, Result<Response, Refusal>) {
        let context = Context::of(&command, now, rules);
        Self::apply_in(before, command, context)
    }

    /// As [`Self::apply`], for a subscription that has only some of its links, as from cluster version 7 on. A webhook then names
    /// at most [`crate::MAX_WAKE_STREAMS`] pending streams, [`Action::Expire`] also begins a wake that is missing, and the
    /// response to a create has no streams.
    pub fn apply_to_excerpt(
        before: Option<Self>,
        command: Command,
        now: Now,
        rules: Rules,
    ) -> (Change, Result<Response, Refusal>) {
        let mut context = Context::of(&command, now, rules);
        context.is_excerpt = true;
        Self::apply_in(before, command, context)
    }

    fn apply_in(before: Option<Self>, command: Command, context: Context) -> (Change, Result<Response, Refusal>) {
        let Some(action) = command.action else {
            return (Change::None, Err(unknown()));
        };
        let missing = || Refusal::new(Code::NotFound, format!("there is no subscription '{}'", command.key));
        let (mut subscription, action) = match (before, action) {
            (before, Action::Create(create)) => return Self::create(before, command.key, create, &context),
            (None, _) => return (Change::None, Err(missing())),
            (Some(_), Action::Delete(_)) => return (Change::Remove, Ok(done())),
            (Some(subscription), action) => (subscription, action),
        };
        let result;
        if subscription.config.is_worker {
            result = subscription.step_queue(action, &context);
        } else {
            result = subscription.step(action, &context);
            subscription.park_idle_links(&context);
        }
        subscription.schedule_catch_up(&context);
        (Change::Put(Box::new(subscription)), result)
    }

    fn create(
        before: Option<Self>,
        id: String,
        create: Create,
        context: &Context,
    ) -> (Change, Result<Response, Refusal>) {
        let owner = create.owner.and_then(|owner| owner.stored_by(context.rules));
        if let Some(mut before) = before {
            if before.config != create.config {
                return (Change::None, Err(Refusal::differs(&id, &before.config, &create.config)));
            }
            let takes_over = create.takes_over && context.rules.records_owners();
            if takes_over {
                before.owner = owner;
                // The backoff was caused by the previous owner.
                if let Some(wake) = &mut before.wake
                    && let Some(deliver_at) = &mut wake.deliver_at
                {
                    *deliver_at = context.now.min(*deliver_at);
                }
            }
            let changes_base_url =
                context.rules.adapts_deliveries() && !create.base_url.is_empty() && create.base_url != before.base_url;
            if changes_base_url {
                before.base_url = create.base_url;
                before.base_url_is_node = create.base_url_is_node;
            }
            let change = if takes_over || changes_base_url {
                Change::Put(Box::new(before.clone()))
            } else {
                Change::None
            };
            return (change, Ok(before.created(context)));
        }
        // A confirmation has no positions. If a delete overtook it, the subscription would lack its links.
        if context.rules.fences_watches() && create.seen.len() < create.config.streams.len() {
            return (
                Change::None,
                Err(Refusal::new(
                    Code::Unavailable,
                    "the subscription was deleted during the request",
                )),
            );
        }
        let wake_stream = create.config.wake_stream.as_ref();
        let links_wake_stream = wake_stream.is_some_and(|stream| create.config.streams.contains(stream));
        if links_wake_stream && !create.config.is_webhook() && context.rules.refuses_own_wake_stream() {
            return (Change::None, Err(wakes_itself()));
        }
        let mut new = Self {
            id,
            // 0 is reserved for "no subscription".
            number: context.random.0.max(1),
            match_at: create.config.pattern.as_ref().map(|_| context.now + MATCH_GRACE_MS),
            // So its leases fence those of an earlier subscription with this id. The epochs stay exact in JavaScript's numbers.
            generation: if create.config.is_worker {
                context.now * EPOCHS_PER_LEASE
            } else {
                0
            },
            queue: create.config.is_worker.then(Queue::default),
            config: create.config,
            base_url: create.base_url,
            base_url_is_node: create.base_url_is_node && context.rules.adapts_deliveries(),
            created_at: context.wall,
            owner,
            ..Self::default()
        };
        let link = StreamPositions {
            streams: new.config.streams.clone(),
            seen: create.seen,
            spellings: create.spellings,
        };
        new.link(link, context.rules);
        let response = new.created(context);
        (Change::Put(Box::new(new)), Ok(response))
    }

    /// The response to a create. Every replica keeps it for a while, and a create may name 10,000 streams.
    fn created(&mut self, context: &Context) -> Response {
        if !context.is_excerpt {
            return Response::Subscription(Box::new(self.clone()));
        }
        let links = std::mem::take(&mut self.links);
        let streams = std::mem::take(&mut self.config.streams);
        let mut head = self.clone();
        head.links_apart += links.len() as u64;
        self.links = links;
        self.config.streams = streams;
        Response::Subscription(Box::new(head))
    }

    /// Applies `action`. Even a rejected one may expire the lease and update stream positions, but changes nothing
    /// else.
    fn step(&mut self, action: Action, context: &Context) -> Result<Response, Refusal> {
        match action {
            Action::Update(update) => self.update(update, context)?,
            Action::Link(link) => self.link_named(link, context)?,
            Action::Unlink(unlink) => self.unlink(&unlink.stream, context),
            Action::Match(scan) => self.link_matching(scan, context)?,
            Action::Notify(change) => self.notified(change, context)?,
            Action::Watching(watching) => self.watching(watching, context)?,
            Action::Watched(watched) => self.watched(watched, context)?,
            Action::Rewatch(rewatch) => self.rewatch(&rewatch, context),
            Action::Claim(claim) => return self.claim(claim, context),
            Action::Acknowledge(acknowledge) => return self.acknowledge(acknowledge, context),
            Action::Release(fence) => self.release(&fence, context)?,
            Action::Deliver(deliver) => self.delivered(deliver, context)?,
            Action::Expire(_) if context.is_excerpt && self.wake.is_none() => self.next_wake(context),
            Action::Expire(_) => self.expire(context),
            Action::Restore(restored) => self.restore(&restored, context),
            Action::Take(_) | Action::Report(_) | Action::Retry(_) | Action::Skip(_) => {
                return Err(Refusal::of_other_type());
            }
            Action::Create(_)
            | Action::Delete(_)
            | Action::Watch(_)
            | Action::Settle(_)
            | Action::SetPattern(_)
            | Action::DropPattern(_)
            | Action::KeepSecrets(_)
            | Action::RotateKey(_)
            | Action::Repair(_)
            | Action::TurnKeys(_) => return Err(unknown()),
        }
        Ok(done())
    }

    /// Rejects a command for another subscription with the same id.
    fn check_number(&self, number: u64) -> Result<(), Refusal> {
        if self.number == number {
            Ok(())
        } else {
            Err(Refusal::new(
                Code::NotFound,
                format!("the subscription '{}' is another one", self.id),
            ))
        }
    }
}

/// The error for linking a subscription's own wake stream: each event would cause the next wake.
pub(crate) fn wakes_itself() -> Refusal {
    Refusal::invalid("streams may not have the wake_stream: the subscription would wake itself for ever")
}

/// The response without fields.
pub(crate) fn done() -> Response {
    Response::Done(crate::command::Nothing {})
}

fn unknown() -> Refusal {
    Refusal::new(Code::Internal, "no subscription takes this command")
}
