//! The final comparison of a copy with its source, by incarnation, range and end.

use weir_protocol::Offset;

use super::error::CopyError;
use super::target::{all_trimmed, earliest, has_retention, next_offset};
use crate::client::http::FullResponse;

pub(super) const TARGET_REPLACED: CopyError =
    CopyError::Outdated("the target was deleted, re-created or restored during the copy");

/// Offsets up to which source and target are known to be equal.
pub(super) struct Checkpoint {
    pub(super) source: String,
    /// The source's position at which the copy begins.
    pub(super) source_start: Offset,
    pub(super) source_incarnation: Option<String>,
    pub(super) target: Offset,
    pub(super) target_incarnation: String,
}

/// What a verified copy lacks of its source.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Gaps {
    /// The source has later messages, or was closed.
    pub(super) source_has_grown: bool,
    /// The target has later messages or was closed, perhaps by another copy. That part is not compared yet.
    pub(super) target_has_grown: bool,
    pub(super) trimmed_bytes: u64,
}

impl Checkpoint {
    /// Compares the present metadata of both streams with what was copied. The source may be gone.
    pub(super) fn compare(
        &self,
        was_closed: bool,
        source: Option<&FullResponse>,
        target: &FullResponse,
    ) -> Result<Gaps, CopyError> {
        let target_tail = next_offset(target)?;
        if target.incarnation() != Some(&self.target_incarnation) || target_tail < self.target {
            return Err(TARGET_REPLACED);
        }
        let mut gaps = Gaps::default();
        // How much of the copied range the source has trimmed since.
        let mut source_trim = 0;
        if let Some(source) = source {
            let tail = source.next_offset().map_err(CopyError::Source)?;
            // A server's reads may be ahead of its HEAD, so only the incarnation identifies a re-created stream.
            if source.incarnation() != self.source_incarnation.as_deref() {
                return Err(CopyError::Outdated(
                    "the source was re-created or restored during the copy",
                ));
            }
            gaps.source_has_grown = tail > self.source || source.closed() != was_closed;
            source_trim = earliest(source).position().saturating_sub(self.source_start.position());
        }
        gaps.target_has_grown = target_tail != self.target || target.closed() != was_closed;
        if gaps.target_has_grown && !gaps.source_has_grown {
            return Err(CopyError::Differs(
                "at its end, because another client wrote to it".to_owned(),
            ));
        }
        // A source may serve longer messages than it stores, which only makes this larger.
        gaps.trimmed_bytes = earliest(target).min(self.target).position().saturating_sub(source_trim);
        if gaps.trimmed_bytes > 0 && earliest(target) == target_tail && !has_retention(target) {
            return Err(all_trimmed());
        }
        Ok(gaps)
    }
}

#[cfg(test)]
mod tests {
    use weir_protocol::headers;

    use super::*;

    /// The response to a HEAD.
    fn head(incarnation: &str, earliest: u64, tail: u64, more: Option<(&'static str, &str)>) -> FullResponse {
        let offset = |position| Offset::new(position).unwrap().to_string();
        let from = offset(earliest);
        let until = offset(tail);
        let always = [
            (headers::STREAM_INCARNATION, incarnation),
            (headers::STREAM_NEXT_OFFSET, &until),
        ];
        let trimmed = (earliest > 0).then_some((headers::STREAM_EARLIEST_OFFSET, from.as_str()));
        FullResponse::with_headers(always.into_iter().chain(trimmed).chain(more))
    }

    #[test]
    fn compare_detects_changes_after_last_pass() {
        let end = Offset::new(10).unwrap();
        let checkpoint = Checkpoint {
            source: end.to_string(),
            source_start: Offset::ZERO,
            source_incarnation: Some("s".to_owned()),
            target: end,
            target_incarnation: "t".to_owned(),
        };
        let closed = Some((headers::STREAM_CLOSED, "true"));
        let limited = Some((headers::WEIR_RETAIN_SECONDS, "1"));
        let source = head("s", 0, 10, None);
        let target = head("t", 0, 10, None);
        for (source, target, expected) in [
            (&source, &target, Ok((false, 0))),
            (&head("s", 0, 12, None), &target, Ok((true, 0))),
            (&head("s", 0, 12, None), &head("t", 0, 12, None), Ok((true, 0))),
            (&head("s", 0, 10, closed), &target, Ok((true, 0))),
            (&source, &head("t", 4, 10, None), Ok((false, 4))),
            (&head("s", 3, 10, None), &head("t", 4, 10, None), Ok((false, 1))),
            (&head("s", 10, 10, None), &head("t", 10, 10, None), Ok((false, 0))),
            (&source, &head("t", 10, 10, limited), Ok((false, 10))),
            (&source, &head("t", 10, 10, None), Err("all its messages were trimmed")),
            (&head("new", 0, 10, None), &target, Err("the source was re-created")),
            (&source, &head("new", 0, 10, None), Err("the target was deleted")),
            (&source, &head("t", 0, 8, None), Err("the target was deleted")),
            (&source, &head("t", 0, 12, None), Err("at its end")),
            (&source, &head("t", 0, 10, closed), Err("at its end")),
        ] {
            match (checkpoint.compare(false, Some(source), target), expected) {
                (Ok(gaps), Ok(expected)) => assert_eq!((gaps.source_has_grown, gaps.trimmed_bytes), expected),
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (found, _) => panic!("{found:?} for {source:?} and {target:?}"),
            }
        }
        assert!(checkpoint.compare(false, None, &head("new", 0, 10, None)).is_err());
        let grown = checkpoint.compare(false, Some(&head("s", 0, 12, None)), &head("t", 0, 12, None));
        assert!(grown.unwrap().target_has_grown);

        // The source was trimmed before the copy began, and has served its 6 bytes as 10.
        let longer = Checkpoint {
            source_start: Offset::new(4).unwrap(),
            ..checkpoint
        };
        let gaps = longer.compare(false, Some(&head("s", 4, 10, None)), &head("t", 3, 10, None));
        assert_eq!(gaps.unwrap().trimmed_bytes, 3);
    }
}
