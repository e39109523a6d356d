//! Parses a request's path once, to decide which credentials it needs and which handler serves it.

use axum::response::{IntoResponse as _, Response};
use http::Method;
use http::header::ACCEPT;
use http::request::Parts;
use weir_protocol::import::IMPORT_ROOT;
use weir_protocol::name::{NameError, STREAM_ROOT};
use weir_subscription::Root;

use super::roots::Roots;
use crate::response::envelope::ControlError;
use crate::response::problem::Problem;
use crate::response::reserved;

pub(crate) const BULK_PATH: &str = "/v1/bulk";
const LIST_PATH: &str = "/v1/streams";
const USAGE_PATH: &str = "/v1/usage";
pub(crate) const SUBSCRIPTIONS_PATH: &str = "/v1/subscriptions";
pub(super) const OPENAPI_PATH: &str = "/openapi.json";

/// The methods of a stream.
pub(crate) const STREAM_METHODS: &str = "GET, HEAD, PUT, POST, DELETE, OPTIONS";

/// The handler of a request.
pub(crate) enum Route {
    Append,
    /// Appends to many streams, or reads them.
    Bulk,
    Read,
    /// A read in a bulk request.
    ReadItem,
    Head,
    Create,
    Delete,
    /// A part of an import.
    Import,
    CancelImport,
    /// The list of streams.
    List,
    /// What the streams below a path store.
    Usage,
    /// A path below `__ds`, or the list of subscriptions; and the declared root whose `__ds` that is.
    Control(Resource, Option<Root>),
    /// The OpenAPI document.
    OpenApi,
    /// The page that a browser gets at `/`.
    Welcome,
    /// The path has only these methods.
    WrongMethod(&'static str),
    /// The root of the streams without a name, or an item of a bulk request that names no stream.
    InvalidName(NameError),
    UnknownPath,
}

/// What a control path names. Ids and names are still percent-encoded.
pub(crate) enum Resource {
    Keys,
    /// All subscriptions, page by page. This is Weir's own extension, for operators.
    List,
    Subscription(String),
    /// Changes a subscription. This is Weir's own extension.
    Update(String),
    /// The last responses of a subscription's webhook receiver. This is Weir's own extension.
    Answers(String),
    Links(String),
    Link(String, String),
    Claim(String),
    Ack(String),
    Callback(String),
    Release(String),
    /// An operation of a worker subscription. These are Weir's own extension.
    Queue(String, QueueOperation),
    Unknown,
}

/// The last segment of [`Resource::Queue`].
#[derive(Clone, Copy)]
pub(crate) enum QueueOperation {
    Take,
    Report,
    Retry,
    Skip,
}

/// How the sender of a request is identified.
pub(crate) enum Access<'a> {
    /// Not at all.
    Public,
    /// By a token, a JWT or a link, or as anonymous.
    Login,
    /// By the token of a wake of this subscription.
    Wake(Option<&'a Root>, &'a str),
}

impl Route {
    pub(crate) fn of(request: &Parts, roots: &Roots) -> Self {
        let path = request.uri.path();
        let name = path.strip_prefix(STREAM_ROOT).and_then(|rest| rest.strip_prefix('/'));
        if let Some((root, path)) = name.and_then(|name| roots.control_path(name)) {
            return Self::Control(Resource::parse(path), Some(root));
        }
        match name {
            Some(name) if reserved::has(name) => Self::Control(Resource::parse(name), None),
            Some("") => Self::InvalidName(NameError::Empty),
            Some(_) => match request.method {
                Method::POST => Self::Append,
                Method::GET => Self::Read,
                Method::HEAD => Self::Head,
                Method::PUT => Self::Create,
                Method::DELETE => Self::Delete,
                _ => Self::WrongMethod(STREAM_METHODS),
            },
            None if path == STREAM_ROOT => Self::InvalidName(NameError::Empty),
            None if path == BULK_PATH => match request.method {
                Method::POST => Self::Bulk,
                _ => Self::WrongMethod("POST, OPTIONS"),
            },
            None if path == LIST_PATH => Self::List.if_read(&request.method),
            None if path == USAGE_PATH => Self::Usage.if_read(&request.method),
            None if path == SUBSCRIPTIONS_PATH => Self::Control(Resource::List, None),
            None if path == OPENAPI_PATH => Self::OpenApi,
            None if wants_welcome_page(request) => Self::Welcome,
            None => Self::of_import(request, roots).unwrap_or(Self::UnknownPath),
        }
    }

    fn of_import(request: &Parts, roots: &Roots) -> Option<Self> {
        let name = request.uri.path().strip_prefix(IMPORT_ROOT)?.strip_prefix('/')?;
        // No request could reach a stream with the name of a control path.
        if reserved::has(name) || roots.control_path(name).is_some() {
            return Some(Self::InvalidName(NameError::Reserved));
        }
        Some(match request.method {
            Method::POST => Self::Import,
            Method::DELETE => Self::CancelImport,
            _ => Self::WrongMethod("POST, DELETE, OPTIONS"),
        })
    }

    fn if_read(self, method: &Method) -> Self {
        match *method {
            Method::GET | Method::HEAD => self,
            _ => Self::WrongMethod("GET, HEAD, OPTIONS"),
        }
    }

    pub(crate) fn access(&self, method: &Method) -> Access<'_> {
        use Resource::{Ack, Callback, Keys, Release};
        match self {
            Self::Control(Ack(id) | Callback(id) | Release(id), root) if method == Method::POST => {
                Access::Wake(root.as_ref(), id)
            }
            // With any other method, a worker's paths only return 405.
            Self::Control(Keys | Ack(_) | Callback(_) | Release(_), _) | Self::OpenApi | Self::Welcome => {
                Access::Public
            }
            _ => Access::Login,
        }
    }

    /// Renders a problem in the route's error format.
    pub(crate) fn refuse(&self, problem: Problem) -> Response {
        match self {
            Self::Control(..) => ControlError::from(problem).into_response(),
            _ => problem.into_response(),
        }
    }
}

/// Programs get the same response at `/` as on any unknown path.
fn wants_welcome_page(request: &Parts) -> bool {
    // Java's HttpURLConnection asks for HTML by default.
    let prefers_html = |accept: &[u8]| accept.starts_with(b"text/html") && !accept.starts_with(b"text/html, image/gif");
    request.uri.path() == "/"
        && matches!(request.method, Method::GET | Method::HEAD)
        && request
            .headers
            .get(ACCEPT)
            .is_some_and(|accept| prefers_html(accept.as_bytes()))
}

impl Resource {
    /// `name` begins with `__ds`.
    fn parse(name: &str) -> Self {
        let segments: Vec<&str> = name.splitn(5, '/').skip(1).collect();
        match segments[..] {
            ["jwks.json"] => Self::Keys,
            ["subscriptions"] => Self::List,
            ["subscriptions", id] => Self::Subscription(id.into()),
            ["subscriptions", id, "update"] => Self::Update(id.into()),
            ["subscriptions", id, "answers"] => Self::Answers(id.into()),
            ["subscriptions", id, "streams"] => Self::Links(id.into()),
            ["subscriptions", id, "streams", stream] => Self::Link(id.into(), stream.into()),
            ["subscriptions", id, "claim"] => Self::Claim(id.into()),
            ["subscriptions", id, "ack"] => Self::Ack(id.into()),
            ["subscriptions", id, "callback"] => Self::Callback(id.into()),
            ["subscriptions", id, "release"] => Self::Release(id.into()),
            ["subscriptions", id, "take"] => Self::Queue(id.into(), QueueOperation::Take),
            ["subscriptions", id, "report"] => Self::Queue(id.into(), QueueOperation::Report),
            ["subscriptions", id, "retry"] => Self::Queue(id.into(), QueueOperation::Retry),
            ["subscriptions", id, "skip"] => Self::Queue(id.into(), QueueOperation::Skip),
            _ => Self::Unknown,
        }
    }

    /// The value of `Allow`.
    pub(crate) fn methods(&self) -> &'static str {
        match self {
            Self::Keys | Self::List | Self::Answers(_) => "GET, HEAD, OPTIONS",
            Self::Subscription(_) => "GET, HEAD, PUT, DELETE, OPTIONS",
            Self::Update(_)
            | Self::Links(_)
            | Self::Claim(_)
            | Self::Ack(_)
            | Self::Callback(_)
            | Self::Release(_)
            | Self::Queue(..) => "POST, OPTIONS",
            Self::Link(..) => "DELETE, OPTIONS",
            Self::Unknown => "OPTIONS",
        }
    }
}
