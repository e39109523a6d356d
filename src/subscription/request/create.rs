//! Parses a subscription's configuration, and updates of it.

use super::Lints;
use super::json::{Fields, scalar};
use super::link::{names_of, stream_name};
use crate::command::Update;
use crate::config::Config;
use crate::error::Refusal;
use crate::glob::Glob;
use crate::headers::Headers;
use crate::limits::{DEFAULT_LEASE_MS, LEASE_MS, MAX_DESCRIPTION_BYTES, MAX_STREAMS, MAX_URL_BYTES};

impl Config {
    /// Parses the body of a PUT.
    ///
    /// # Errors
    /// For the first invalid field.
    pub fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let mut fields = Fields::of_body(body)?;
        let mut lints = Lints::default();
        let (is_worker, needs_webhook) = match fields.text("type")?.as_deref() {
            Some("worker") => (true, false),
            Some("webhook") => (false, true),
            Some("pull-wake") => (false, false),
            _ => return Err(Refusal::invalid("type must be 'worker', 'webhook' or 'pull-wake'")),
        };
        let from_start = match fields.text("start")?.as_deref() {
            None => is_worker,
            Some("beginning") => true,
            Some("now") => false,
            Some(_) => return Err(Refusal::invalid("start must be 'beginning' or 'now'")),
        };
        let pattern = pattern(&mut fields, &mut lints)?;
        let named = names_of(&fields.array("streams", MAX_STREAMS)?.unwrap_or_default(), &mut lints)?;
        if pattern.is_none() && named.streams.is_empty() {
            return Err(Refusal::invalid("a subscription needs pattern or streams"));
        }
        let mut config = Self {
            pattern,
            streams: named.streams,
            spellings: named.spellings,
            lease_ttl_ms: lease(&mut fields)?,
            description: bounded("description", fields.text("description")?, MAX_DESCRIPTION_BYTES)?,
            pending_only: fields.flag("pending_only")?.unwrap_or_default(),
            is_worker,
            from_start,
            ..Self::default()
        };
        if let Some(name) = fields.text("wake_stream")?.filter(|name| !name.is_empty()) {
            lints.name(&name);
            config.wake_stream = Some(stream_name(&name)?.as_str().to_owned());
        }
        if is_worker && (!config.streams.is_empty() || config.wake_stream.is_some() || config.pending_only) {
            return Err(Refusal::invalid(
                "a worker subscription has a pattern, and no streams, wake_stream or pending_only",
            ));
        }
        let missing = || Refusal::invalid("a webhook subscription needs webhook.url");
        let webhook = if needs_webhook || is_worker {
            fields.object("webhook")?
        } else {
            None
        };
        if let Some(mut webhook) = webhook {
            config.webhook_url = Some(url(&mut webhook)?.filter(|url| !url.is_empty()).ok_or_else(missing)?);
            config.webhook_headers = headers(&mut webhook)?.filter(|headers| !headers.is_empty());
            lints.unknown_fields("webhook.", webhook);
            if config.wake_stream.is_some() {
                lints.warn("wake_stream is not used: a webhook subscription appends nothing to it".to_owned());
            }
        } else if needs_webhook {
            return Err(missing());
        } else if !is_worker && config.wake_stream.is_none() {
            return Err(Refusal::invalid("a pull-wake subscription needs a wake_stream"));
        }
        lints.unknown_fields("", fields);
        config.lints = (lints != Lints::default()).then(|| Box::new(lints));
        Ok(config)
    }
}

impl Update {
    /// Parses the body of `/update`.
    ///
    /// # Errors
    /// For an invalid field, or one that cannot be changed.
    pub fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let mut fields = Fields::of_body(body)?;
        let mut update = Self {
            pending_only: fields.flag("pending_only")?,
            ..Self::default()
        };
        let mut unknown_field = None;
        if let Some(mut webhook) = fields.object("webhook")? {
            update.webhook_url = url(&mut webhook)?;
            update.webhook_headers = headers(&mut webhook)?;
            unknown_field = webhook.rest().next();
        }
        let changeable = "webhook.url, webhook.headers or pending_only";
        if let Some((name, _)) = unknown_field.or_else(|| fields.rest().next()) {
            return Err(Refusal::invalid(format!(
                "{name:?} cannot be changed; an update can change only {changeable}"
            )));
        }
        if update == Self::default() {
            return Err(Refusal::invalid(format!("an update needs {changeable}")));
        }
        Ok(update)
    }
}

fn pattern(fields: &mut Fields<'_>, lints: &mut Lints) -> Result<Option<String>, Refusal> {
    let written = fields.text("pattern")?.unwrap_or_default();
    let pattern = written.trim_matches('/');
    if pattern.is_empty() {
        return Ok(None);
    }
    Glob::parse(pattern)?;
    lints.pattern(&written);
    Ok(Some(pattern.to_owned()))
}

fn lease(fields: &mut Fields<'_>) -> Result<u64, Refusal> {
    let expected = format!("an integer from {} to {}", LEASE_MS.start(), LEASE_MS.end());
    let lease = fields.scalar("lease_ttl_ms", &expected)?.unwrap_or(DEFAULT_LEASE_MS);
    if !LEASE_MS.contains(&lease) {
        return Err(Refusal::invalid(format!("lease_ttl_ms must be {expected}")));
    }
    Ok(lease)
}

fn url(webhook: &mut Fields<'_>) -> Result<Option<String>, Refusal> {
    bounded("webhook.url", webhook.text("url")?, MAX_URL_BYTES)
}

fn headers(webhook: &mut Fields<'_>) -> Result<Option<Headers>, Refusal> {
    let Some(fields) = webhook.object("headers")? else {
        return Ok(None);
    };
    let mut headers = Headers::default();
    for (name, json) in fields.rest() {
        headers.insert(
            &name,
            &scalar::<String>("each value in webhook.headers", json, "a string")?,
        )?;
    }
    Ok(Some(headers))
}

fn bounded(name: &str, text: Option<String>, max_bytes: usize) -> Result<Option<String>, Refusal> {
    if text.as_ref().is_some_and(|text| text.len() > max_bytes) {
        return Err(Refusal::invalid(format!("{name} may have at most {max_bytes} bytes")));
    }
    Ok(text)
}
