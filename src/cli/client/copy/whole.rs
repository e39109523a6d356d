//! Imports a closed stream of Weir, so that its copy appears whole.
//!
//! Other sources are appended. Without an incarnation, nothing shows that two runs have the same bytes. And the copy of an open
//! stream needs the producer that [`super::target::Target::align`] leaves in it, which an import cannot have.

use reqwest::{Method, StatusCode, Url};
use weir_protocol::StreamName;

use super::Context;
use super::page::{Framing, Page};
use super::proof::Checkpoint;
use super::target::{content_type, earliest, lifetime, next_offset};
use crate::client::http::{FullResponse, in_incarnation};
use crate::client::import::{Import, ImportError, Part};

/// `None` if the stream has to be compared and appended instead, which also reports any error that lasts.
pub(super) async fn import(
    context: &Context<'_>,
    url: &Url,
    head: &FullResponse,
    name: &StreamName,
) -> Option<Checkpoint> {
    let client = context.target;
    let incarnation = head.incarnation()?;
    if !head.closed()
        || !*context
            .reaches_importer
            .get_or_init(|| Import::is_reachable(client, name))
            .await
    {
        return None;
    }
    let refusal = client.send(client.stream(Method::HEAD, name)).await.err()?;
    if refusal.status() != Some(StatusCode::NOT_FOUND) {
        return None;
    }
    let source_start = earliest(head);
    let path_hash = crc32c::crc32c(url.path().as_bytes());
    let mut settings = vec![("content-type", content_type(head).to_owned())];
    settings.extend(lifetime(head).map(|(name, value)| (name, value.to_owned())));
    let mut import = Import {
        client,
        name,
        id: format!("copy-{path_hash:08x}-{incarnation}-{}", source_start.position()),
        incarnation: None,
        settings,
        closes: true,
        retry_for: context.args.retry_for,
        part: Part::first(0, head.is_json(), context.args.append_bytes as usize, None),
    };
    let Ok(response) = send(context, url, head, &mut import).await else {
        context.note(&format!(
            "{name}: continuing with appends, so readers may see the copy before it is complete"
        ));
        import.cancel().await;
        context.copied_bytes.update(|total| total - import.part.end());
        return None;
    };
    Some(Checkpoint {
        source: head.next_offset().ok()?,
        source_start,
        source_incarnation: Some(incarnation.to_owned()),
        target: next_offset(&response).ok()?,
        target_incarnation: response.incarnation()?.to_owned(),
    })
}

async fn send(
    context: &Context<'_>,
    url: &Url,
    head: &FullResponse,
    import: &mut Import<'_>,
) -> Result<FullResponse, ImportError> {
    let framing = Framing::of(head, context.args.append_bytes);
    let tail = head.next_offset()?;
    let mut offset = earliest(head).to_string();
    while offset < tail {
        let mut url = url.clone();
        url.query_pairs_mut().append_pair("offset", &offset);
        let read = in_incarnation(context.source.request(Method::GET, url), head.incarnation());
        let mut page = Page::open(&context.source.client, read, framing).await?;
        let next = page.head.next_offset()?;
        if next <= offset {
            return Err(ImportError::Raced);
        }
        while let Some(message) = page.next().await? {
            let before = import.part.end();
            import.push(message).await?;
            context.copied_bytes.update(|total| total + import.part.end() - before);
        }
        offset = next;
    }
    import.finish().await
}
