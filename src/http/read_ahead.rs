//! Receives the body of a request that has to wait.
//!
//! Over HTTP/2, unread bodies use up the window of their connection, on which a proxy also sends other clients' requests.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use bytes::{Bytes, BytesMut};
use http_body::Frame;
use http_body_util::BodyExt as _;

type Next = Option<Result<Frame<Bytes>, axum::Error>>;

/// Gives the same bytes and the same end as the original body.
struct ReadAhead {
    data: BytesMut,
    /// What has followed the data, if that was an error, trailers or the end.
    end: Option<Next>,
    rest: Body,
}

/// Waits for `delay`. Meanwhile it receives a body that is known to have at most `reserved_bytes`.
pub(crate) async fn read_ahead(body: &mut Body, reserved_bytes: Option<u64>, delay: impl Future) {
    let Some(bytes) = body.size_hint().upper().filter(|bytes| Some(*bytes) <= reserved_bytes) else {
        delay.await;
        return;
    };
    let mut ahead = ReadAhead {
        data: BytesMut::with_capacity(bytes as usize),
        end: None,
        rest: std::mem::take(body),
    };
    let mut delay = pin!(delay);
    loop {
        let next = tokio::select! {
            biased;
            _ = &mut delay => break,
            next = ahead.rest.frame(), if ahead.end.is_none() => next,
        };
        if let Some(Ok(frame)) = &next
            && let Some(data) = frame.data_ref()
        {
            ahead.data.extend_from_slice(data);
        } else {
            ahead.end = Some(next);
        }
    }
    *body = Body::new(ahead);
}

impl HttpBody for ReadAhead {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Next> {
        let data = std::mem::take(&mut self.data);
        if !data.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(data.freeze()))));
        }
        match self.end.take() {
            Some(end) => Poll::Ready(end),
            None => Pin::new(&mut self.rest).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.data.is_empty() && !matches!(self.end, Some(Some(_))) && self.rest.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;
    use std::time::Duration;

    use futures_util::stream;
    use http_body_util::Limited;
    use tokio::time::sleep;
    use weir_budget::hold;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_reserved_body_is_taken() {
        for (reserved_bytes, is_taken) in [(Some(3), true), (Some(2), false), (None, false)] {
            let buffer = Arc::new(());
            let mut body = Body::from(hold(Bytes::from("abc"), Arc::clone(&buffer)));
            read_ahead(&mut body, reserved_bytes, sleep(Duration::from_secs(1))).await;
            assert_eq!(Arc::strong_count(&buffer) == 1, is_taken);
            assert!(!body.is_end_stream());
            assert_eq!(body.collect().await.unwrap().to_bytes(), "abc");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn broken_body_stays_broken() {
        let chunks = stream::iter([Ok("a"), Ok("b"), Err(io::Error::other("reset"))]);
        let mut body = Body::new(Limited::new(Body::from_stream(chunks), 3));
        read_ahead(&mut body, Some(3), sleep(Duration::from_secs(1))).await;
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "ab");
        assert!(body.frame().await.unwrap().is_err());
    }
}
