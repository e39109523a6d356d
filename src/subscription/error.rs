//! Refusals, with the protocol's codes.

use thiserror::Error;
use weir_protocol::Fault;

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

            /// As clients see it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// As it is stored and sent between nodes.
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
    /// The request is not understood.
    InvalidRequest = 1 400 "INVALID_REQUEST";
    /// The webhook's URL may not be called.
    WebhookUrlRejected = 2 400 "WEBHOOK_URL_REJECTED";
    /// The token is missing, or was not given out for this subscription.
    TokenInvalid = 3 401 "TOKEN_INVALID";
    /// There is no such subscription.
    NotFound = 4 404 "SUBSCRIPTION_NOT_FOUND";
    /// A different subscription has this id.
    Exists = 5 409 "SUBSCRIPTION_ALREADY_EXISTS";
    /// The wake is over, or another worker's.
    Fenced = 6 409 "FENCED";
    /// Another worker holds the lease.
    AlreadyClaimed = 7 409 "ALREADY_CLAIMED";
    /// Nothing lies behind the cursors.
    NoPendingWork = 8 409 "NO_PENDING_WORK";
    /// An ack names no link of the subscription, or an offset that cannot be acknowledged.
    InvalidOffset = 9 409 "INVALID_OFFSET";
    /// The path below `__ds` is none of the protocol's.
    UnknownPath = 10 404 "NOT_FOUND";
    /// The path has other methods.
    MethodNotAllowed = 11 405 "METHOD_NOT_ALLOWED";
    /// The cluster's version does not know subscriptions yet.
    NotSupported = 12 501 "SUBSCRIPTIONS_NOT_SUPPORTED";
    /// Nothing was done; try again later.
    Unavailable = 13 503 "UNAVAILABLE";
    /// It may have been done.
    OutcomeUnknown = 14 503 "OUTCOME_UNKNOWN";
    /// Too much waits.
    Overloaded = 15 429 "OVERLOADED";
    /// The disk is full.
    StorageFull = 16 507 "STORAGE_FULL";
    /// The request is too large.
    TooLarge = 17 413 "TOO_LARGE";
    /// The server failed.
    Internal = 18 500 "INTERNAL";
    /// The request has no valid login.
    LoginNeeded = 19 401 "LOGIN_NEEDED";
    /// The login lacks a right.
    Forbidden = 20 403 "FORBIDDEN";
    /// The client has reached one of its limits.
    LimitReached = 21 429 "LIMIT_REACHED";
    /// There are as many subscriptions, or links, as there may be.
    TooMany = 22 409 "TOO_MANY";
    /// The request depends on a condition that the server cannot check together with the change.
    UnsupportedCondition = 23 400 "UNSUPPORTED_CONDITION";
    /// The subscription had to be new, and is not.
    PreconditionFailed = 24 412 "PRECONDITION_FAILED";
}

/// A refusal.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct Refusal {
    /// Why.
    pub code: Code,
    /// What is wrong, for people.
    pub message: String,
    /// Of [`Code::AlreadyClaimed`]: who holds the lease, and the generation.
    pub holder: Option<(String, u64)>,
}

impl Refusal {
    /// A refusal with a text for the person who reads it.
    #[must_use]
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            holder: None,
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Code::InvalidRequest, message)
    }
}

impl From<Fault> for Refusal {
    fn from(fault: Fault) -> Self {
        let code = match fault {
            Fault::Unavailable(_) => Code::Unavailable,
            Fault::Overloaded => Code::Overloaded,
            Fault::OutcomeUnknown => Code::OutcomeUnknown,
            Fault::Unsupported(_) => Code::NotSupported,
            Fault::QuotaExceeded { .. } | Fault::StorageFull => Code::StorageFull,
            Fault::TooLarge => Code::TooLarge,
            Fault::Storage(_) | Fault::Damaged { .. } => Code::Internal,
            Fault::LoginNeeded => Code::LoginNeeded,
            Fault::Forbidden(_) => Code::Forbidden,
            Fault::LimitReached { .. } => Code::LimitReached,
        };
        Self::new(code, fault.to_string())
    }
}
