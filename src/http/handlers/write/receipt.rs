//! The result of a successful append, for a response or for a line of a bulk response.

use axum::response::Response;
use http::{HeaderMap, HeaderName, StatusCode};
use weir_protocol::{Appended, Offset, Written, headers};

use crate::response;

pub(crate) struct Receipt {
    pub(super) written: Written<Appended>,
    /// Whether the append had messages.
    pub(super) has_body: bool,
    /// Where these end if they were stored at the expected offset.
    pub(super) conditional_end: Option<Offset>,
}

impl Receipt {
    /// 204, or 200 when a producer's data is new (protocol section 5.2.1).
    pub(crate) fn status(&self) -> StatusCode {
        let is_new = self.written.result.producer.is_some_and(|producer| !producer.duplicate);
        if is_new && self.has_body {
            StatusCode::OK
        } else {
            StatusCode::NO_CONTENT
        }
    }

    /// Visits the headers. Their values are ASCII.
    pub(crate) fn visit_headers(&self, mut visit: impl FnMut(HeaderName, &[u8])) {
        let appended = &self.written.result;
        let name = const { HeaderName::from_static(headers::STREAM_NEXT_OFFSET) };
        appended.next_offset.with_ascii(|text| visit(name, text));
        if appended.closed {
            visit(const { HeaderName::from_static(headers::STREAM_CLOSED) }, b"true");
        }
        if let Some(producer) = &appended.producer {
            let mut digits = itoa::Buffer::new();
            let name = const { HeaderName::from_static(headers::PRODUCER_EPOCH) };
            visit(name, digits.format(producer.epoch).as_bytes());
            let name = const { HeaderName::from_static(headers::PRODUCER_SEQ) };
            visit(name, digits.format(producer.highest_seq).as_bytes());
            // A duplicate's next offset is the tail, which may be further on. Only its producer headers identify it, so a request
            // that differs from its first attempt could yield an offset that does not exist.
            if let Some(end) = self.conditional_end
                && producer.duplicate
                && end <= appended.next_offset
            {
                let name = const { HeaderName::from_static(headers::WEIR_END_OFFSET) };
                end.with_tag(appended.next_offset.tag())
                    .with_ascii(|text| visit(name, text));
            }
        }
        if let Some(incarnation) = self.written.incarnation {
            let name = const { HeaderName::from_static(headers::STREAM_INCARNATION) };
            incarnation.with_ascii(|text| visit(name, text));
        }
    }

    /// The response, which reuses the map of its request.
    pub(super) fn respond(&self, request: HeaderMap) -> Response {
        let mut response = response::reusing(self.status(), request);
        let headers = response.headers_mut();
        response::no_store(headers);
        self.visit_headers(|name, text| response::insert_ascii(headers, name, text));
        response
    }
}
