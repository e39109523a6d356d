//! Pipelines append requests to one replica.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::{Stream, StreamExt as _};

/// Most append requests in flight to one replica.
const MAX_IN_FLIGHT: usize = 32;

/// A request that was sent.
pub(super) struct Sent<F> {
    /// The size of its entries' payloads.
    pub(super) bytes: usize,
    /// Resolves to the response.
    pub(super) response: F,
}

/// The responses in order, up to the first that makes the following ones useless.
pub(super) struct Responses<I, F> {
    /// Sends a request whenever it is polled for one.
    requests: I,
    is_all_sent: bool,
    /// With this many bytes in flight, no further request is made, and so no further entry is read.
    max_bytes: usize,
    /// Only the first is polled. (`FuturesOrdered` wakes its own task, which makes the runtime wake another thread.)
    in_flight: VecDeque<Sent<Pin<Box<F>>>>,
    has_ended: bool,
}

impl<I, F> Responses<I, F> {
    pub(super) fn new(requests: I, max_bytes: usize) -> Self {
        Self {
            requests,
            max_bytes,
            is_all_sent: false,
            in_flight: VecDeque::new(),
            has_ended: false,
        }
    }

    fn has_room(&self) -> bool {
        let bytes: usize = self.in_flight.iter().map(|sent| sent.bytes).sum();
        self.in_flight.len() < MAX_IN_FLIGHT && bytes < self.max_bytes
    }
}

impl<I, F, R, S, E> Stream for Responses<I, F>
where
    I: Stream<Item = Sent<F>> + Unpin,
    F: Future<Output = Result<Result<R, S>, E>>,
{
    type Item = F::Output;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<F::Output>> {
        let this = &mut *self;
        if this.has_ended {
            return Poll::Ready(None);
        }
        while !this.is_all_sent && this.has_room() {
            match this.requests.poll_next_unpin(cx) {
                Poll::Ready(Some(sent)) => this.in_flight.push_back(Sent {
                    bytes: sent.bytes,
                    response: Box::pin(sent.response),
                }),
                Poll::Ready(None) => this.is_all_sent = true,
                Poll::Pending => break,
            }
        }
        let Some(first) = this.in_flight.front_mut() else {
            return if this.is_all_sent {
                Poll::Ready(None)
            } else {
                Poll::Pending
            };
        };
        let response = ready!(first.response.as_mut().poll(cx));
        this.in_flight.pop_front();
        this.has_ended = !matches!(response, Ok(Ok(_)));
        Poll::Ready(Some(response))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::{BoxFuture, ready};
    use tokio::sync::{mpsc, oneshot};
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    type Answer = Result<Result<u64, &'static str>, &'static str>;

    /// Requests whose responses the test controls.
    struct Other {
        requests: mpsc::UnboundedSender<Sent<BoxFuture<'static, Answer>>>,
        responses: Responses<UnboundedReceiverStream<Sent<BoxFuture<'static, Answer>>>, BoxFuture<'static, Answer>>,
    }

    impl Other {
        fn new() -> Self {
            let (requests, taken) = mpsc::unbounded_channel();
            let responses = Responses::new(UnboundedReceiverStream::new(taken), 1000);
            Self { requests, responses }
        }

        fn send(&self) -> oneshot::Sender<Answer> {
            let (response, answered) = oneshot::channel();
            let answer_there = answered.map(|response| response.unwrap_or(Err("lost"))).boxed();
            let sent = Sent {
                bytes: 0,
                response: answer_there,
            };
            assert!(self.requests.send(sent).is_ok());
            response
        }

        /// The next response, if one is ready.
        fn told(&mut self) -> Option<Answer> {
            self.responses.next().now_or_never().flatten()
        }
    }

    #[tokio::test]
    async fn responses_arrive_in_order_without_delay() {
        let mut other = Other::new();
        let first = other.send();
        let second = other.send();
        second.send(Ok(Ok(2))).unwrap();
        assert_eq!(other.told(), None);
        first.send(Ok(Ok(1))).unwrap();
        assert_eq!(other.told(), Some(Ok(Ok(1))));
        assert_eq!(other.told(), Some(Ok(Ok(2))));
        assert_eq!(other.told(), None);
    }

    #[tokio::test]
    async fn refusal_ends_the_responses() {
        let mut other = Other::new();
        let refused = other.send();
        let later = other.send();
        refused.send(Ok(Err("another leads"))).unwrap();
        later.send(Ok(Ok(2))).unwrap();
        assert_eq!(other.told(), Some(Ok(Err("another leads"))));
        assert_eq!(other.told(), None);
    }

    #[tokio::test]
    async fn stream_ends_after_last_response() {
        let sent = [1, 2].map(|position| Sent {
            bytes: 0,
            response: ready::<Answer>(Ok(Ok(position))),
        });
        let responses = Responses::new(futures_util::stream::iter(sent), 1000);
        assert_eq!(responses.collect::<Vec<_>>().await, [Ok(Ok(1)), Ok(Ok(2))]);
    }

    #[tokio::test]
    async fn no_request_is_made_beyond_the_bytes_in_flight() {
        let made = std::cell::Cell::new(0);
        let requests = futures_util::stream::repeat_with(|| {
            made.set(made.get() + 1);
            Sent {
                bytes: 600,
                response: std::future::pending::<Answer>(),
            }
        });
        assert!(Responses::new(requests, 1000).next().now_or_never().is_none());
        assert_eq!(made.get(), 2);
    }

    #[tokio::test]
    async fn dropping_responses_closes_requests() {
        let mut other = Other::new();
        let _answer = other.send();
        assert_eq!(other.told(), None);
        drop(other.responses);
        // openraft takes the requests of the next stream from the same source.
        assert!(other.requests.is_closed());
    }
}
