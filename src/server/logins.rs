//! Builds the authentication policy from the configuration, the cluster's tokens, and the keys that sign JWTs.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use weir_auth::jwt::{self, KeyError, Keys, Rules};
use weir_auth::token::{SecretHash, Token};
use weir_auth::{Grants, Limiter, Limits, OwnLimits, Policy, Rights};
use weir_cluster::meta::{MetaState, TokenInfo};
use weir_cluster::{Admin, Supervisor};
use weir_http::{Callers, Policies, TokenLease};

use crate::config::Config;
use crate::key_set::{self, KeySet};
use crate::secret_files::{Contents, MIN_TOKEN_CHARS, SecretFiles};

/// Interval between checks for JWTs that named an unknown key.
const UNKNOWN_KEY_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How often the lease on the simple tokens is renewed within its term, so that a few attempts may fail.
const RENEWALS_PER_LEASE: u32 = 6;
const MAX_RENEWAL_PAUSE: Duration = Duration::from_secs(1);

/// Why authentication cannot be set up.
#[derive(Debug, Error)]
pub enum LoginsError {
    /// A file cannot be read.
    #[error("{key}: {path} cannot be read: {cause}")]
    Unreadable {
        /// The key that names the file.
        key: &'static str,
        /// Its path.
        path: String,
        /// Why.
        cause: io::Error,
    },
    /// The operator's token is too short.
    #[error(
        "auth_token_file: the token needs at least {MIN_TOKEN_CHARS} characters; generate a token with \
         `openssl rand -hex 32`"
    )]
    ShortToken,
    /// The operator's token is unsuitable in another way.
    #[error("auth_token_file: the token {0}; generate a token with `openssl rand -hex 32`")]
    Token(&'static str),
    /// Keys for JWTs are not usable.
    #[error("{0}: {1}")]
    Keys(&'static str, KeyError),
}

/// Keys from two sources, which change independently.
#[derive(Debug, Default)]
struct JwtKeys {
    secret: Keys,
    key_set: Keys,
}

/// The policy of this node, which changes while it runs.
pub(crate) struct Logins {
    policy: watch::Sender<Arc<Policy>>,
    limiter: Arc<Limiter>,
    /// The keys that sign JWTs.
    keys: Mutex<JwtKeys>,
    /// The state that the policy's simple tokens were taken from.
    tokens_from: Mutex<Option<Arc<MetaState>>>,
    /// The lease on the simple tokens, and its term. `None` if they may be stale for any time.
    lease: Option<(TokenLease, Duration)>,
    files: SecretFiles,
    /// What was read from `files` at the start.
    contents: Contents,
    /// The hashes of the secrets in use, for the comparison with other nodes.
    secret_hashes: Mutex<BTreeMap<String, Vec<u8>>>,
    /// Whether an attempt to read the JWKS has ended. Also true if no JWKS is configured.
    jwks_attempted: watch::Sender<bool>,
}

impl Logins {
    /// Reads the configured files. Returns `None` if authentication is off.
    pub(crate) fn new(config: &Config) -> Result<Option<Self>, LoginsError> {
        if config.callers() != Callers::Authenticated {
            return Ok(None);
        }
        let files = SecretFiles::of(config);
        let contents = files.read()?;
        let secrets = contents.secrets()?;
        metrics::describe_gauge!(
            "weir_auth_source_refused",
            "1 while the secret files or the JWKS cannot be used."
        );
        set_refused("secrets", false);
        let policy = Policy {
            // The configuration was checked already.
            anonymous: Grants::parse(config.auth_anonymous.iter().map(String::as_str)).unwrap_or_default(),
            operator: secrets.operator,
            jwt: Rules {
                keys: secrets.jwt.clone(),
                audience: config.auth_jwt_audience.clone(),
                issuer: config.auth_jwt_issuer.clone(),
                grants: config
                    .auth_jwt_grants
                    .iter()
                    .filter_map(|text| text.parse().ok())
                    .collect(),
                leeway: config.auth_jwt_leeway.as_secs(),
                ..Rules::default()
            },
            ..Policy::default()
        };
        Ok(Some(Self {
            policy: watch::Sender::new(Arc::new(policy)),
            limiter: Limiter::for_tokens(config.limits()),
            keys: Mutex::new(JwtKeys {
                secret: secrets.jwt,
                key_set: Keys::default(),
            }),
            tokens_from: Mutex::default(),
            lease: (!config.auth_token_staleness.is_zero())
                .then(|| (TokenLease::lapsed(), config.auth_token_staleness)),
            files,
            secret_hashes: Mutex::new(contents.hashes()),
            contents,
            jwks_attempted: watch::Sender::new(config.key_set().is_none()),
        }))
    }

    /// The current policy.
    pub(crate) fn policies(&self) -> Policies {
        self.policy.subscribe()
    }

    pub(crate) fn secret_hashes(&self) -> BTreeMap<String, Vec<u8>> {
        self.secret_hashes.lock().clone()
    }

    /// The lease on the policy's simple tokens.
    pub(crate) fn token_lease(&self) -> Option<TokenLease> {
        self.lease.as_ref().map(|(lease, _)| lease.clone())
    }

    fn change(&self, change: impl FnOnce(&mut Policy)) {
        self.policy.send_modify(|policy| change(Arc::make_mut(policy)));
    }

    /// Keeps the policy up to date, in the background.
    pub(crate) fn follow(self: &Arc<Self>, node: Admin, key_set: Option<KeySet>) {
        let supervisor = Supervisor::default();
        supervisor.spawn("tokens", (Arc::clone(self), node), async |(logins, node)| {
            tokio::join!(logins.follow_tokens(&node), logins.renew_lease(&node));
        });
        if !self.files.is_empty() {
            supervisor.spawn("secret-files", Arc::clone(self), async |logins| {
                logins.follow_files().await
            });
        }
        if let Some(key_set) = key_set {
            supervisor.spawn(
                "jwks",
                (Arc::clone(self), Arc::new(key_set)),
                async |(logins, key_set)| {
                    logins.follow_key_set(&key_set).await;
                },
            );
        }
    }

    /// Keeps the simple tokens up to date with the cluster's.
    async fn follow_tokens(&self, node: &Admin) {
        let mut states = node.control.states();
        self.update_tokens(node);
        while states.changed().await.is_ok() {
            self.update_tokens(node);
        }
    }

    fn update_tokens(&self, node: &Admin) {
        let state = Arc::clone(&node.control.states().borrow());
        let before = self.tokens_from.lock().replace(Arc::clone(&state));
        let has_changed =
            before.is_none_or(|before| !Arc::ptr_eq(&before, &state) && before.tokens() != state.tokens());
        if has_changed {
            let mut tokens = BTreeMap::new();
            for (name, info) in state.tokens() {
                tokens.insert(name.clone(), stored_token(info));
            }
            let limits = |info: &TokenInfo| OwnLimits::of_stored(info.grants.iter().map(String::as_str));
            self.limiter
                .set_token_limits(state.tokens().iter().map(|(name, info)| (name.as_str(), limits(info))));
            self.change(|policy| policy.tokens = tokens);
        }
    }

    /// Renews the lease for as long as a majority confirms that this node has missed no revocation.
    async fn renew_lease(&self, node: &Admin) {
        let Some((lease, term)) = &self.lease else { return };
        loop {
            // The lease counts from the request, since the process may be paused before it sees the response.
            let requested_at = Instant::now();
            if node.control.confirm_state().await {
                self.update_tokens(node);
                lease.renew(requested_at + *term);
            } else {
                lease.expect_renewal(!node.local.node_health().is_out_of_contact());
            }
            sleep_until(requested_at + MAX_RENEWAL_PAUSE.min(*term / RENEWALS_PER_LEASE)).await;
        }
    }

    /// Changes the keys that sign JWTs.
    fn change_keys(&self, change: impl FnOnce(&mut JwtKeys)) {
        let mut all = self.keys.lock();
        change(&mut all);
        self.change(|policy| policy.jwt.keys = all.secret.clone().and(all.key_set.clone()));
    }

    /// Keeps the operator's token and the secret that signs JWTs up to date. While they cannot be used, the last ones stay.
    async fn follow_files(&self) {
        let mut last = Some(self.contents.clone());
        loop {
            let changed = self.files.changed(last.as_ref()).await;
            let secrets = changed.as_ref().map_err(ToString::to_string);
            let secrets = secrets.and_then(|contents| contents.secrets().map_err(|error| error.to_string()));
            set_refused("secrets", secrets.is_err());
            match secrets {
                Ok(secrets) => {
                    self.change_keys(|all| all.secret = secrets.jwt);
                    self.change(|policy| policy.operator = secrets.operator);
                    *self.secret_hashes.lock() = changed.iter().flat_map(Contents::hashes).collect();
                    tracing::info!("reloaded the files with secrets");
                }
                Err(error) => tracing::error!(error, "changed secrets cannot be used; keeping the previous ones"),
            }
            last = changed.ok();
        }
    }

    /// Keeps the keys of the JWKS up to date. While it cannot be read, the last ones stay.
    async fn follow_key_set(&self, key_set: &KeySet) {
        let mut last: Option<Vec<u8>> = None;
        let mut failures = 0;
        loop {
            let result = match key_set.read().await {
                Ok(text) if last.as_ref() == Some(&text) => Ok(()),
                Ok(text) => match jwt::KeySet::parse(&text) {
                    Ok(parsed) => {
                        self.replace_key_set(parsed);
                        last = Some(text);
                        Ok(())
                    }
                    Err(error) => Err(error.to_string()),
                },
                Err(error) => Err(error),
            };
            let has_keys = !self.keys.lock().key_set.is_empty();
            failures = if result.is_ok() && has_keys { 0 } else { failures + 1 };
            set_refused("jwks", failures > 0);
            match result {
                Ok(()) => {}
                Err(error) if has_keys => tracing::warn!(error, "auth_jwks cannot be used; keeping the previous keys"),
                Err(error) => tracing::error!(
                    error,
                    "auth_jwks cannot be used; its JWTs are refused until the keys have been loaded"
                ),
            }
            self.jwks_attempted.send_replace(true);
            let pause = key_set::pause_after(failures);
            if failures == 0 {
                // A JWT with an unknown key ends the pause early.
                let _ = timeout(pause, self.wait_for_unknown_key()).await;
            } else {
                sleep(pause).await;
            }
        }
    }

    /// A key that a well-formed set no longer lists is withdrawn, even if it was the last one.
    fn replace_key_set(&self, jwt::KeySet { keys, ignored }: jwt::KeySet) {
        if keys.is_empty() {
            tracing::error!(?ignored, "auth_jwks has no usable key; its JWTs are refused");
        } else {
            tracing::info!(?ignored, "loaded the keys of auth_jwks");
        }
        self.change_keys(|all| all.key_set = keys);
    }

    /// Waits until a JWT names an unknown key, and at least for the minimum delay.
    async fn wait_for_unknown_key(&self) {
        let misses_key = Arc::clone(&self.policy.borrow().jwt.misses_key);
        sleep(key_set::MIN_PAUSE).await;
        while !misses_key.swap(false, Ordering::Relaxed) {
            sleep(UNKNOWN_KEY_POLL_INTERVAL).await;
        }
    }

    /// Waits until the first attempt to read the JWKS has ended. Before that, valid JWTs would be refused.
    pub(crate) async fn first_jwks_attempt(&self) {
        // The sender lives as long as `self`.
        let _ = self
            .jwks_attempted
            .subscribe()
            .wait_for(|jwks_attempted| *jwks_attempted)
            .await;
    }
}

fn set_refused(source: &'static str, is_refused: bool) {
    metrics::gauge!("weir_auth_source_refused", "source" => source).set(f64::from(is_refused));
}

fn stored_token(info: &TokenInfo) -> Token {
    Token {
        hash: SecretHash::from_bytes(info.hash),
        grants: Grants::of_stored(info.grants.iter().map(String::as_str)),
        expires_at: info.expires_at,
    }
}

/// Authentication and rate limits for clients. `None` if there are neither.
pub(crate) fn for_clients(logins: Option<&Logins>, limits: Limits) -> Option<weir_http::Logins> {
    let limiter = match logins {
        Some(logins) => Some(Arc::clone(&logins.limiter)),
        None => Limiter::new(limits),
    };
    let policies = match logins {
        Some(logins) => logins.policies(),
        None if limiter.is_none() => return None,
        // Only the limits apply. The policy never changes.
        None => {
            let anonymous = Grants::everywhere(Rights::STREAMS);
            let policy = Policy {
                ignores_credentials: true,
                anonymous,
                ..Policy::default()
            };
            let (_, policies) = watch::channel(Arc::new(policy));
            policies
        }
    };
    Some(weir_http::Logins { policies, limiter })
}
