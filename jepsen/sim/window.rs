//! Moments in which the end of a leader would lose a wake if less were stored. The simulation kills leaders in exactly these.

use std::rc::Rc;
use std::time::Duration;

use weir_cluster::SubscriptionWork;
use weir_subscription::{Action, Command};

use crate::node::Machine;
use crate::rng::Rng;

/// Number of ambushes per seed.
const AMBUSHES: usize = 4;

/// The longest delay of a command, in milliseconds: several round trips of a client.
const LONGEST_DELAY_MS: u64 = 800;

/// Delays some of the commands that conclude an exchange between two groups. Simulated tasks take no time, so otherwise a
/// client could hardly ever overtake them.
#[must_use]
pub fn delay(command: &Command) -> Option<Duration> {
    let one_in = match command.action.as_ref()? {
        Action::Settle(note) if note.watchers.iter().any(|watcher| watcher.matched.is_some()) => 2,
        Action::Settle(_) | Action::Watched(_) => 32,
        _ => return None,
    };
    command
        .draw
        .is_multiple_of(one_in)
        .then(|| Duration::from_millis(command.second_draw % LONGEST_DELAY_MS))
}

/// What is between two steps of the work for subscriptions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Window {
    /// A stream has grown, and not all subscriptions were told.
    Note,
    /// A new stream matches a pattern, and is not linked.
    Match,
    /// A wake has begun, and its event is not recorded as appended.
    Event,
    /// A receiver has answered a webhook, and that is not recorded.
    Webhook,
    /// A lease is over, and that is not recorded.
    Lease,
    /// A subscription was created, and not all streams that match were found.
    Pattern,
}

/// All of them, with the names that faults have in histories.
pub const WINDOWS: [(Window, &str); 6] = [
    (Window::Note, "window-note"),
    (Window::Match, "window-match"),
    (Window::Event, "window-event"),
    (Window::Webhook, "window-webhook"),
    (Window::Lease, "window-lease"),
    (Window::Pattern, "window-pattern"),
];

impl Window {
    /// Whether a leader with this work is in it.
    fn is_open(self, work: &SubscriptionWork) -> bool {
        let mut watchers = work.notes.iter().flat_map(|note| &note.watchers);
        let mut subscriptions = work.subscriptions.iter();
        let is_over = |at: Option<u64>| at.is_some_and(|at| at <= work.now_ms);
        match self {
            Self::Note => watchers.any(|watcher| watcher.matched.is_none()),
            Self::Match => watchers.any(|watcher| watcher.matched.is_some()),
            Self::Event => subscriptions.any(|each| {
                let wake = each.wake.as_ref().filter(|_| !each.config.is_webhook());
                wake.is_some_and(|wake| wake.deliveries == 0 && wake.deliver_at.is_some())
            }),
            Self::Lease => subscriptions.any(|each| is_over(each.wake.as_ref().and_then(|wake| wake.lease_until))),
            Self::Pattern => subscriptions.any(|each| each.match_at.is_some()),
            // The node itself says so.
            Self::Webhook => false,
        }
    }
}

/// A leader to be killed as soon as it is in a window.
#[derive(Debug, Clone)]
pub struct Ambush {
    /// From when on, in milliseconds after the start of the load.
    pub at_ms: u64,
    /// The window.
    pub window: Window,
    /// The fault's name.
    pub name: &'static str,
    /// How many steps after the window has opened. It must still be open then.
    pub steps: u64,
    /// The node that is in the window, and for how many steps.
    open: Option<(usize, u64)>,
}

/// Draws ambushes. This uses its own generator, so that the seed's other faults stay the same.
#[must_use]
pub fn ambushes(seed: u64, load_ms: u64) -> Vec<Ambush> {
    let rng = &mut Rng::of(seed, "windows");
    let mut ambushes = Vec::new();
    for _ in 0..AMBUSHES {
        let (window, name) = *rng.pick(&WINDOWS);
        let at_ms = rng.below(load_ms);
        ambushes.push(Ambush {
            // Patterns come with the subscriptions, at the beginning.
            at_ms: if window == Window::Pattern { 0 } else { at_ms },
            window,
            name,
            steps: rng.below(3),
            open: None,
        });
    }
    ambushes
}

/// Returns the next node to be killed, by its place in `machines`, and the name of the fault.
pub fn look(ambushes: &mut Vec<Ambush>, since_load_ms: u64, machines: &[Rc<Machine>]) -> Option<(usize, &'static str)> {
    let answered: Vec<bool> = machines.iter().map(|machine| machine.poster.take_answered()).collect();
    if !ambushes.iter().any(|ambush| ambush.at_ms <= since_load_ms) {
        return None;
    }
    let work: Vec<Vec<SubscriptionWork>> = machines.iter().map(|machine| led_work(machine)).collect();
    for number in 0..ambushes.len() {
        let ambush = &mut ambushes[number];
        if ambush.at_ms > since_load_ms {
            continue;
        }
        let is_in = |at: usize| match ambush.window {
            Window::Webhook => answered[at],
            window => work[at].iter().any(|work| window.is_open(work)),
        };
        let found = (0..machines.len()).find(|at| is_in(*at));
        let steps = match (found, ambush.open) {
            (Some(at), Some((before, steps))) if at == before => steps + 1,
            _ => 0,
        };
        ambush.open = found.map(|at| (at, steps));
        if let Some(at) = found.filter(|_| steps >= ambush.steps || ambush.window == Window::Webhook) {
            return Some((at, ambushes.remove(number).name));
        }
    }
    None
}

/// What the groups that the node leads have to do for subscriptions.
fn led_work(machine: &Machine) -> Vec<SubscriptionWork> {
    let Some((probe, _)) = machine.looked_at() else {
        return Vec::new();
    };
    let led = probe
        .replicas()
        .into_iter()
        .filter(|view| view.leads && view.group != 0);
    led.filter_map(|view| probe.subscription_work(view.group).ok())
        .collect()
}
