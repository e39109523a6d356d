//! Refusals, with the protocol's codes.

use thiserror::Error;
use weir_protocol::Fault;

use crate::config::Config;

macro_rules! codes {
    ($($(#[$doc:meta])* $variant:ident = $number:literal $status:literal $name:literal;)+) => {
        /// Why a request is refused. Names and numbers never change their meaning.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Code {
            $($(#[$doc])* $variant,)+
        }

        impl Code {
            /// The HTTP status.
            #[must_use]
            pub const fn status(self) -> u16 {
                match self { $(Self::$variant => $status,)+ }
            }

            /// The code's name in responses.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// The code's number on disk and between nodes.
            #[must_use]
            pub const fn number(self) -> u32 {
                match self { $(Self::$variant => $number,)+ }
            }

            /// `None` unless it is the number of a code.
            #[must_use]
            pub const fn from_number(number: u32) -> Option<Self> {
                match number { $($number => Some(Self::$variant),)+ _ => None }
            }
        }
    };
}

codes! {
    /// The request is malformed.
    InvalidRequest = 1 400 "INVALID_REQUEST";
    /// The webhook's URL is not allowed.
    WebhookUrlRejected = 2 400 "WEBHOOK_URL_REJECTED";
    /// The token is missing, or was not issued for this subscription.
    TokenInvalid = 3 401 "TOKEN_INVALID";
    /// There is no such subscription.
    NotFound = 4 404 "SUBSCRIPTION_NOT_FOUND";
    /// A different subscription has this id.
    Exists = 5 409 "SUBSCRIPTION_ALREADY_EXISTS";
    /// The wake has ended, or belongs to another worker.
    Fenced = 6 409 "FENCED";
    /// Another worker holds the lease.
    AlreadyClaimed = 7 409 "ALREADY_CLAIMED";
    /// No linked stream has pending data.
    NoPendingWork = 8 409 "NO_PENDING_WORK";
    /// An ack names no link of the subscription, or an offset that cannot be acknowledged.
    InvalidOffset = 9 409 "INVALID_OFFSET";
    /// The path below `__ds` is unknown.
    UnknownPath = 10 404 "NOT_FOUND";
    /// The path does not support the method.
    MethodNotAllowed = 11 405 "METHOD_NOT_ALLOWED";
    /// The cluster version does not support the request yet.
    NotSupported = 12 501 "SUBSCRIPTIONS_NOT_SUPPORTED";
    /// Nothing was done; try again later.
    Unavailable = 13 503 "UNAVAILABLE";
    /// The request may or may not have been applied.
    OutcomeUnknown = 14 503 "OUTCOME_UNKNOWN";
    /// Too many requests are queued.
    Overloaded = 15 429 "OVERLOADED";
    /// The disk is full.
    StorageFull = 16 507 "STORAGE_FULL";
    /// The request is too large.
    TooLarge = 17 413 "TOO_LARGE";
    /// The server failed.
    Internal = 18 500 "INTERNAL";
    /// The request has no valid credentials.
    LoginNeeded = 19 401 "LOGIN_NEEDED";
    /// The token lacks a permission.
    Forbidden = 20 403 "FORBIDDEN";
    /// The client has reached one of its limits.
    LimitReached = 21 429 "LIMIT_REACHED";
    /// The limit of subscriptions or links is reached.
    TooMany = 22 409 "TOO_MANY";
    /// The request depends on a condition that the server cannot check together with the change.
    UnsupportedCondition = 23 400 "UNSUPPORTED_CONDITION";
    /// The request required a new subscription, but it exists.
    PreconditionFailed = 24 412 "PRECONDITION_FAILED";
    /// The stream has nothing to retry or to skip.
    NotFailing = 25 409 "NOT_FAILING";
}

/// The error of a subscription request.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct Refusal {
    /// The machine-readable reason.
    pub code: Code,
    /// A human-readable description.
    pub message: String,
    /// For [`Code::AlreadyClaimed`]: the lease's holder, and the generation.
    pub holder: Option<(String, u64)>,
}

impl Refusal {
    /// Creates a refusal.
    #[must_use]
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            holder: None,
        }
    }

    /// The refusal of a create that differs from the subscription with its id.
    #[must_use]
    pub fn exists(id: &str) -> Self {
        Self::new(Code::Exists, format!("a different subscription has the id '{id}'"))
    }

    /// As [`Self::exists`], with the reason if a worker asks. Replies are stored, so those of released rules cannot change.
    pub(crate) fn differs(id: &str, existing: &Config, wanted: &Config) -> Self {
        if !wanted.is_worker {
            return Self::exists(id);
        }
        let difference = if !existing.is_worker {
            format!("is of the type '{}'", existing.kind())
        } else if existing.pattern != wanted.pattern {
            format!("has the pattern '{}'", existing.pattern.as_deref().unwrap_or_default())
        } else if existing.lease_ttl_ms != wanted.lease_ttl_ms {
            format!("has a lease of {} ms", existing.lease_ttl_ms)
        } else if existing.from_start != wanted.from_start {
            "has another start".to_owned()
        } else {
            "has another webhook or description".to_owned()
        };
        let advice = "Keep its settings, or use another id to begin afresh";
        Self::new(Code::Exists, format!("the subscription '{id}' {difference}. {advice}"))
    }

    /// The refusal of what only the protocol's types of subscription have.
    #[must_use]
    pub fn of_worker_subscription() -> Self {
        Self::invalid("a worker subscription has only a pattern and no wakes: its workers use take and report")
    }

    /// The refusal of what only worker subscriptions have.
    #[must_use]
    pub fn of_other_type() -> Self {
        Self::invalid("this needs a subscription of the type 'worker'")
    }

    /// The refusal to retry or skip in a stream that has no error.
    #[must_use]
    pub fn not_failing(stream: &str) -> Self {
        Self::new(
            Code::NotFailing,
            format!("'{stream}' is not failing in this subscription"),
        )
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Code::InvalidRequest, message)
    }
}

/// Why a create is refused while its predecessor's links are being removed. Replicas store this text.
pub const STILL_DELETING: &str = "an earlier subscription with this id is still being deleted";

/// Why an operation on a subscription fails. Replicas store only a [`Refusal`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SubscriptionFailure {
    /// The request is wrong, or does not fit the subscription's state.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The links of a deleted subscription with this id are being removed. Each attempt removes more of them.
    #[error("{STILL_DELETING}")]
    StillDeleting,
    /// See [`Fault`].
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl SubscriptionFailure {
    /// The code that a client gets.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Refused(refusal) => refusal.code,
            Self::StillDeleting => Code::Unavailable,
            Self::Fault(fault) => code_of(fault),
        }
    }
}

impl From<SubscriptionFailure> for Refusal {
    fn from(failure: SubscriptionFailure) -> Self {
        match failure {
            SubscriptionFailure::Refused(refusal) => refusal,
            other => Self::new(other.code(), other.to_string()),
        }
    }
}

fn code_of(fault: &Fault) -> Code {
    match fault {
        Fault::Unavailable(_) => Code::Unavailable,
        Fault::Overloaded => Code::Overloaded,
        Fault::OutcomeUnknown => Code::OutcomeUnknown,
        Fault::Unsupported(_) | Fault::TooManyStreams => Code::NotSupported,
        Fault::QuotaExceeded { .. } | Fault::StorageFull | Fault::MemoryFull => Code::StorageFull,
        Fault::TooLarge => Code::TooLarge,
        Fault::Storage(_) | Fault::Damaged { .. } => Code::Internal,
        Fault::LoginNeeded | Fault::LoginEnded => Code::LoginNeeded,
        Fault::Forbidden { .. } => Code::Forbidden,
        Fault::LimitReached { .. } => Code::LimitReached,
    }
}
