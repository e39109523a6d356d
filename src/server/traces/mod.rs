//! Exports spans by OTLP over HTTP, as the standard `OTEL_*` variables configure it.
//!
//! The SDK batches spans on a thread of its own and drops them when its queue is full, so requests never wait for the collector.
//!
//! | file | contents |
//! |---|---|
//! | `variables` | reads the variables as they are specified |

mod variables;

use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use opentelemetry::{KeyValue, global};
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::SdkTracerProvider;
use prost::Message as _;
use reqwest::Url;
use tokio::runtime::Handle;
use weir_auth::secret::is_given_for_path;
use weir_tls::ClientFiles;

use crate::failure_log::FailureLog;
use crate::http_client;
use variables::{option, pairs, sampler, variable};

/// Defaults of the OTLP specification.
const DEFAULT_ENDPOINT: &str = "http://localhost:4318";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the last spans may delay a shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// A longer response of the collector is not read.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;

/// The process's exporter, if there is one.
#[derive(Default)]
pub(crate) struct Traces(Option<SdkTracerProvider>);

impl Traces {
    /// Installs the global tracer. Unusable variables only cause a warning: platforms set them for all their programs.
    pub(crate) fn start(instance: &str) -> Self {
        if variable("OTEL_PROPAGATORS").is_none_or(|names| list_contains(&names, "tracecontext")) {
            global::set_text_map_propagator(TraceContextPropagator::new());
        }
        let exporter = match endpoint().and_then(|url| url.map(exporter).transpose()) {
            Ok(Some(exporter)) => exporter,
            Ok(None) => return Self(None),
            Err(cause) => {
                tracing::warn!(%cause, "traces are not exported");
                return Self(None);
            }
        };
        let name = variable("OTEL_TRACES_SAMPLER");
        let argument = variable("OTEL_TRACES_SAMPLER_ARG");
        let provider = SdkTracerProvider::builder()
            .with_sampler(sampler(name.as_deref(), argument.as_deref()))
            .with_resource(resource(instance))
            .with_batch_exporter(exporter)
            .build();
        global::set_tracer_provider(provider.clone());
        Self(Some(provider))
    }

    pub(crate) fn are_exported(&self) -> bool {
        self.0.is_some()
    }

    /// Exports the remaining spans. [`Collector`] logs failures.
    pub(crate) async fn flush(&self) {
        if let Some(provider) = self.0.clone() {
            let _ = tokio::task::spawn_blocking(move || provider.shutdown_with_timeout(FLUSH_TIMEOUT)).await;
        }
    }
}

fn list_contains(names: &str, wanted: &str) -> bool {
    names.split(',').any(|name| name.trim().eq_ignore_ascii_case(wanted))
}

/// Where spans are posted. `None` if traces are off.
fn endpoint() -> Result<Option<Url>, String> {
    if variable("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Ok(None);
    }
    match variable("OTEL_TRACES_EXPORTER") {
        None if option("ENDPOINT").is_none() => return Ok(None),
        Some(names) if list_contains(&names, "none") => return Ok(None),
        Some(names) if !list_contains(&names, "otlp") => {
            return Err("OTEL_TRACES_EXPORTER must be otlp or none".to_owned());
        }
        _ => {}
    }
    if option("PROTOCOL").is_some_and(|protocol| !protocol.eq_ignore_ascii_case("http/protobuf")) {
        return Err("the OTLP protocol must be http/protobuf, which collectors serve on port 4318".to_owned());
    }
    let url = Url::parse(option("ENDPOINT").as_deref().unwrap_or(DEFAULT_ENDPOINT)).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
    let mut url = url.ok_or_else(|| format!("the OTLP endpoint must be a URL such as {DEFAULT_ENDPOINT}"))?;
    if variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").is_none() {
        url.set_path(&format!("{}/v1/traces", url.path().trim_end_matches('/')));
    }
    Ok(Some(url))
}

fn exporter(url: Url) -> Result<SpanExporter, String> {
    let file = |name| option(name).map(PathBuf::from);
    let files = ClientFiles {
        authorities: file("CERTIFICATE"),
        identity: file("CLIENT_CERTIFICATE").zip(file("CLIENT_KEY")),
        pinned: None,
    };
    if file("CLIENT_KEY").is_some_and(|key| is_given_for_path(&key)) {
        return Err("the OTLP client key must be a file's path, not its content".to_owned());
    }
    let timeout_ms = option("TIMEOUT")
        .and_then(|text| text.parse().ok())
        .filter(|ms| *ms > 0);
    let timeout = timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis);
    let origin = url.origin().ascii_serialization();
    let collector = Collector {
        client: http_client::client(&url, &files, timeout)?,
        origin: origin.clone(),
        runtime: Handle::current(),
        failures: FailureLog::default(),
    };
    let exporter = SpanExporter::builder()
        .with_http()
        .with_endpoint(url)
        .with_headers(pairs("the OTLP headers", option("HEADERS")).into_iter().collect())
        .with_timeout(timeout);
    let exporter = exporter
        .with_http_client(collector)
        .build()
        .map_err(|error| error.to_string())?;
    tracing::info!(collector = origin, "exporting traces");
    Ok(exporter)
}

/// Later attributes override earlier ones.
fn resource(instance: &str) -> Resource {
    let attributes = pairs("OTEL_RESOURCE_ATTRIBUTES", variable("OTEL_RESOURCE_ATTRIBUTES"));
    Resource::builder_empty()
        .with_service_name("weir")
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_attribute(KeyValue::new("service.instance.id", instance.to_owned()))
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(attributes.into_iter().map(|(key, value)| KeyValue::new(key, value)))
        .with_attributes(variable("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)))
        .build()
}

/// The HTTP client for the collector. It runs requests on the server's runtime, as the SDK's thread has none.
struct Collector {
    client: reqwest::Client,
    /// The endpoint without its path and credentials, for logs.
    origin: String,
    runtime: Handle,
    failures: FailureLog,
}

impl Collector {
    fn log_failure(&self, cause: String) -> io::Error {
        let error = io::Error::other(cause);
        self.failures
            .record("spans could not be exported", &self.origin, &error);
        error
    }
}

impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.origin)
    }
}

#[async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let (head, body) = request.into_parts();
        let request = self.client.post(head.uri.to_string()).headers(head.headers).body(body);
        let exchange = async move {
            let mut response = request.send().await?;
            let rejection = rejection(&mut response).await;
            Ok((response, rejection))
        };
        let response = self.runtime.spawn(exchange).await?;
        let (response, rejection) = response.map_err(|error| self.log_failure(weir_tls::describe_http_error(error)))?;
        if !response.status().is_success() {
            self.log_failure(format!("the collector responded with {}", response.status()));
        } else if let Some(rejection) = rejection {
            self.log_failure(rejection);
        }
        // Status and headers decide about a retry.
        Ok(Response::from(response).map(|_| Bytes::new()))
    }
}

/// The collector's message about a partial success, which must not be retried.
async fn rejection(response: &mut reqwest::Response) -> Option<String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.ok()? {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_RESPONSE_BYTES {
            return None;
        }
    }
    let partial = ExportTraceServiceResponse::decode(&*body).ok()?.partial_success?;
    let spans = partial.rejected_spans;
    let message = partial.error_message;
    (spans > 0 || !message.is_empty()).then(|| format!("the collector rejected {spans} of the spans: {message:?}"))
}
