//! A configuration loaded from files, and loaded again when they change.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use rustls::CommonState;
use rustls::pki_types::UnixTime;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::authorities::Authorities;
use crate::certificate::Role;
use crate::error::TlsError;
use crate::identity::Identity;
use crate::pem;
use crate::watch::{POLL_INTERVAL, read_if_changed};

/// The longest time between two checks of an open connection. The wall clock may jump, and timers do not follow it.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The TLS configuration of a port.
pub(crate) trait Loaded: Send + Sync + 'static {
    fn identity(&self) -> &Identity;

    /// The CAs of the other side, if it needs a certificate.
    fn authorities(&self) -> Option<&Authorities>;

    /// When connections begin to fail, in seconds since 1970.
    fn expiry(&self) -> u64;

    /// Checks that the configuration is usable, and can replace `previous`.
    fn check(&self, previous: Option<&Self>, now: UnixTime) -> Result<(), TlsError>;
}

type Contents = Vec<Vec<u8>>;
type Load<T> = dyn Fn(&[Vec<u8>]) -> Result<T, TlsError> + Send + Sync;

/// The current configuration, and how to reload it.
pub(crate) struct Reloading<T> {
    /// The kind of peer, as a label in logs and metrics.
    purpose: &'static str,
    paths: Vec<PathBuf>,
    load: Box<Load<T>>,
    current: watch::Sender<Arc<T>>,
    /// The contents that `current` was loaded from.
    loaded_from: Mutex<Contents>,
    /// The last logged problem, until it is resolved.
    reported: Mutex<Option<String>>,
}

impl<T: Loaded> Reloading<T> {
    /// Loads the files, and watches them for changes. Must be called within a Tokio runtime.
    ///
    /// Unsuitable certificates raise the alert but do not prevent startup: there are no others, and a renewal may
    /// follow.
    pub(crate) fn open(
        purpose: &'static str,
        paths: Vec<PathBuf>,
        load: impl Fn(&[Vec<u8>]) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Arc<Self>, TlsError> {
        metrics::describe_gauge!(
            "weir_tls_files_refused",
            "1 while the certificate files cannot be used. Any certificates that were loaded earlier stay in use."
        );
        metrics::describe_gauge!(
            "weir_tls_certificate_expiry_timestamp_seconds",
            "When the current certificate or one of its issuers expires, in seconds since 1970."
        );
        let contents = read(&paths)?;
        let reloading = Arc::new(Self {
            purpose,
            paths,
            current: watch::Sender::new(Arc::new(load(&contents)?)),
            load: Box::new(load),
            loaded_from: Mutex::new(contents),
            reported: Mutex::default(),
        });
        reloading.report(Ok(()));
        tokio::spawn(watch_files(Arc::downgrade(&reloading)));
        Ok(reloading)
    }

    /// A configuration that never changes.
    pub(crate) fn fixed(value: T) -> Arc<Self> {
        Arc::new(Self {
            purpose: "",
            paths: Vec::new(),
            load: Box::new(|_| Err(TlsError::NoCertificate(PathBuf::new()))),
            current: watch::Sender::new(Arc::new(value)),
            loaded_from: Mutex::default(),
            reported: Mutex::default(),
        })
    }

    pub(crate) fn current(&self) -> Arc<T> {
        Arc::clone(&self.current.borrow())
    }

    /// Loads changed files if they are suitable, and returns the remaining problem, if any. Blocks.
    pub(crate) fn poll(&self) -> Option<String> {
        self.report(self.reload())
    }

    /// Refused files are tried again each time, as a certificate may become valid.
    fn reload(&self) -> Result<(), TlsError> {
        let mut loaded_from = self.loaded_from.lock();
        let Some(contents) = read_if_changed(Some(&*loaded_from), || read(&self.paths))? else {
            return Ok(());
        };
        let new = (self.load)(&contents)?;
        let current = self.current();
        let now = UnixTime::now();
        if let Err(error) = new.check(Some(&current), now) {
            // Clients evidently tolerate a defect that the current files have too, so it must not block renewals.
            let current_error = current.check(None, now).err().map(|error| error.to_string());
            let is_new_defect = current_error != Some(error.to_string());
            if is_new_defect || new.identity().leaf().check_validity(now).is_err() {
                return Err(error);
            }
        }
        self.current.send_replace(Arc::new(new));
        *loaded_from = contents;
        tracing::info!(purpose = self.purpose, "reloaded certificates");
        Ok(())
    }

    /// Sets the metrics, and logs each problem once.
    fn report(&self, reloaded: Result<(), TlsError>) -> Option<String> {
        let purpose = self.purpose;
        let current = self.current();
        let (error, message) = match reloaded {
            Err(error) => (
                Some(error),
                "changed certificates cannot be used; keeping the previous ones",
            ),
            Ok(()) => (
                current.check(None, UnixTime::now()).err(),
                "the current certificates are unsuitable",
            ),
        };
        let error = error.map(|error| error.to_string());
        let before = std::mem::replace(&mut *self.reported.lock(), error.clone());
        if error.is_some() && error != before {
            tracing::error!(purpose, error, "{message}");
        }
        metrics::gauge!("weir_tls_files_refused", "purpose" => purpose).set(f64::from(error.is_some()));
        metrics::gauge!("weir_tls_certificate_expiry_timestamp_seconds", "purpose" => purpose)
            .set(current.expiry() as f64);
        error
    }

    /// Completes, with the reason, when the current CAs no longer verify the peer of a connection.
    pub(crate) fn distrusted(
        &self,
        connection: &CommonState,
        role: Role,
    ) -> impl Future<Output = String> + Send + use<T> {
        let chain = connection.peer_certificates().unwrap_or_default().to_vec();
        let mut configurations = self.current.subscribe();
        async move {
            loop {
                let current = Arc::clone(&configurations.borrow_and_update());
                let now = UnixTime::now();
                let verified = current.authorities().map(|trusted| trusted.verify(&chain, role, now));
                drop(current);
                let remaining = match verified {
                    None => return std::future::pending().await,
                    Some(Err(defect)) => return defect.to_string(),
                    Some(Ok(expiry)) => Duration::from_secs(expiry.saturating_sub(now.as_secs()) + 1),
                };
                tokio::select! {
                    Ok(()) = configurations.changed() => {}
                    () = sleep(remaining.min(RECHECK_INTERVAL)) => {}
                }
            }
        }
    }
}

fn read(paths: &[PathBuf]) -> Result<Contents, TlsError> {
    paths.iter().map(|path| pem::read(path)).collect()
}

/// Polls the files until the configuration is dropped.
async fn watch_files<T: Loaded>(reloading: Weak<Reloading<T>>) {
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(reloading) = reloading.upgrade() else {
            return;
        };
        // Polling blocks on file reads and on the settle time.
        let _ = tokio::task::spawn_blocking(move || reloading.poll()).await;
    }
}
