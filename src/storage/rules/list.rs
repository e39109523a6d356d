//! Lists streams by name.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use weir_protocol::{Fault, ListPage, ListRequest, StreamName, StreamSummary};

use crate::features::split::Ownership;
use crate::rules::head::describe;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::reference::ForkKey;
use crate::types::view::View;

pub(crate) fn list(
    rows: &dyn View,
    ownership: &Ownership,
    request: &ListRequest,
    now: Moment,
) -> Result<ListPage, Fault> {
    // Nothing has expired at the first moment.
    let now = if request.with_expired { Moment::default() } else { now };
    let mut page = ListPage::default();
    rows.streams(&request.prefix, request.after.as_deref(), &mut |name, record| {
        if !record.is_visible(now) || !ownership.owns(name.as_str()) {
            return ControlFlow::Continue(());
        }
        if page.streams.len() == request.limit {
            page.more = true;
            return ControlFlow::Break(());
        }
        page.streams.push(StreamSummary {
            name,
            metadata: describe(record, now),
        });
        ControlFlow::Continue(())
    })
    .map_err(Fault::from)?;
    Ok(page)
}

pub(crate) fn fork_names(
    rows: &dyn View,
    source: &StreamName,
    request: &ListRequest,
) -> Result<Vec<StreamName>, StorageError> {
    let Some(source) = rows.stream(source)? else {
        return Ok(Vec::new());
    };
    // Forks in other groups are not stored in the order of their names.
    let mut page = BTreeSet::new();
    rows.forks(source.id, &mut |fork| {
        let name = match fork {
            ForkKey::Local(name) => name,
            ForkKey::Remote(reference) => reference.fork,
        };
        if name.as_str().starts_with(&request.prefix) && Some(name.as_str()) > request.after.as_deref() {
            page.insert(name);
        }
        if page.len() > request.limit {
            page.pop_last();
        }
        ControlFlow::Continue(())
    })?;
    Ok(page.into_iter().collect())
}
