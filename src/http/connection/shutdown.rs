//! The signal that ends live reads and the server.

use tokio::sync::watch;

/// Fires a [`ShutdownSignal`]. Dropping it fires the signal as well, as nothing else could do so afterwards.
#[derive(Debug)]
pub struct Trigger(watch::Sender<bool>);

/// Notifies all holders of a clone that the server shuts down.
#[derive(Debug, Clone)]
pub struct ShutdownSignal {
    has_fired: watch::Receiver<bool>,
    /// Whether the drain timeout for requests in flight has passed.
    is_late: watch::Sender<bool>,
}

impl Trigger {
    /// Fires the signal; further calls do nothing.
    pub fn fire(&self) {
        self.0.send_replace(true);
    }
}

impl ShutdownSignal {
    /// Makes a signal that has not fired, and its trigger.
    #[allow(clippy::new_ret_no_self, reason = "a signal without its trigger is of no use")]
    #[must_use]
    pub fn new() -> (Trigger, Self) {
        let (sender, receiver) = watch::channel(false);
        let signal = Self {
            has_fired: receiver,
            is_late: watch::Sender::new(false),
        };
        (Trigger(sender), signal)
    }

    /// Whether the signal has fired.
    #[must_use]
    pub fn has_fired(&self) -> bool {
        *self.has_fired.borrow() || self.has_fired.has_changed().is_err()
    }

    /// Waits until the signal fires. Returns at once if it has fired.
    pub async fn fired(&self) {
        // An error means that the trigger was dropped, which counts as fired.
        let _ = self.has_fired.clone().wait_for(|fired| *fired).await;
    }

    /// Refuses the requests whose bodies are still arriving.
    pub(crate) fn refuse_late_bodies(&self) {
        self.is_late.send_replace(true);
    }

    /// Waits until bodies that are still arriving are refused.
    pub(crate) async fn bodies_are_late(&self) {
        // There is no error, as `self` has a sender.
        let _ = self.is_late.subscribe().wait_for(|late| *late).await;
    }
}
