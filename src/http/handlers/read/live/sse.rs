//! Server-Sent Events (protocol section 5.8).

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{Extensions, HeaderName, HeaderValue};
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use weir_mutant::Mutant;
use weir_protocol::sse::{Control, trimmed_event};
use weir_protocol::{
    Consistency, Incarnation, Offset, ReadError, ReadFrom, ReadResult, StreamName, TailEvent, TailWatch, cursor,
    headers,
};

use super::large_event::LargeEvent;
use super::ttl_keep_alive::TtlKeepAlive;
use super::{SubscriberGauge, changed, half_closed, resume};
use crate::admission::permit::ResponsePermit;
use crate::connection::peer::Peer;
use crate::connection::socket_writer::DeliveryProgress;
use crate::handlers::read::query::ReadRequest;
use crate::response;
use crate::response::problem::Problem;
use crate::state::App;
use crate::state::broadcast::GroupMembership;
use crate::state::read_cache::{LIVE_READ_BYTES, ReadMiss, SharedRead, WatchedTail};

/// A comment line, which clients ignore.
const KEEP_ALIVE: Bytes = Bytes::from_static(b": keep-alive\n\n");

/// What a client with `heartbeat=N` gets instead. A browser's `EventSource` shows no comments, and no events without data.
const HEARTBEAT: Bytes = Bytes::from_static(b"event: heartbeat\ndata: {}\n\n");

/// Makes a browser's `EventSource` reconnect after 500 ms. By default it waits for seconds, during which its page stands still.
const RETRY: Bytes = Bytes::from_static(b"retry:500\n\n");

/// A heartbeat that was withheld is tried again this soon, so that an election does not cost a client two intervals.
const HEARTBEAT_RETRY: Duration = Duration::from_millis(250);

pub(crate) async fn handle(app: App, request: ReadRequest, extensions: Extensions) -> Result<Response, Problem> {
    let watch = app.streams().watch(&request.name).await?;
    let max_bytes = LIVE_READ_BYTES.min(app.settings.max_read_bytes);
    let permit = ResponsePermit::for_read(&app.client, &app.gate.responses, &extensions, max_bytes);
    let (first, _) = request.first_read(&app, permit.bytes()).await?;
    let stream = first.with(());
    let reservation = permit.share(first.stored_bytes())?;
    if request.resumes && first.is_empty() && first.at_end() {
        // A browser's `EventSource` reconnects until it gets this (HTML standard, section 9.2.3).
        let mut response = response::no_content(first.incarnation, first.next_offset, true);
        response::describe(response.headers_mut(), &stream);
        return Ok(response);
    }
    let incarnation = first.incarnation;
    let is_text = first.content_type.is_sse_text();
    // A client that asks for future data only learns at once that there will be none (protocol section 8).
    let end = (request.from == ReadFrom::Now && first.at_end()).then_some(first.next_offset);
    let mut response = Response::new(Body::empty());
    request.set_start(response.headers_mut(), first.start);
    response::set(response.headers_mut(), headers::WEIR_CONTENT_TYPE, &first.content_type);
    let subscriber = Subscriber::new(app, request, watch, SharedRead::new(first, reservation), extensions).await;
    *response.body_mut() = Body::from_stream(subscriber.into_events());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response::set_incarnation(headers, Some(incarnation));
    response::describe(headers, &stream);
    response::no_buffering(headers);
    if let Some(end) = end {
        response::position(headers, end, true, true);
    }
    if !is_text {
        headers.insert(
            HeaderName::from_static(headers::STREAM_SSE_DATA_ENCODING),
            HeaderValue::from_static("base64"),
        );
    }
    Ok(response)
}

/// A subscriber's next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    /// Read: there is more data.
    Read,
    /// Wait: the client has everything.
    Wait,
    /// Tell the client that the stream has ended.
    Finish,
    /// End the response although there may be more to read, and tell the client to return soon.
    Reconnect,
    /// End the response.
    End,
}

/// One client's SSE response. The connection pulls events from it, so a slow client holds at most one.
struct Subscriber {
    app: App,
    name: StreamName,
    incarnation: Incarnation,
    watch: Option<Box<dyn TailWatch>>,
    /// The offset of the client's next read.
    position: Offset,
    /// The last tail that the watch reported.
    tail: WatchedTail,
    /// Whether the client has reached the tail. Until then it shares its position with no other.
    is_live: bool,
    has_writer_timeout: bool,
    /// The lower bound of the cursor, which never goes backwards within a response or behind the client's own.
    min_cursor: u64,
    next: Next,
    /// The rest of a large data event. It precedes the outbox.
    large_event: Option<LargeEvent>,
    outbox: VecDeque<Bytes>,
    /// The request's extensions.
    extensions: Extensions,
    /// When the client was last sent data.
    sent_at: Instant,
    /// How long the response may be idle before the client gets `keep_alive_event`.
    keep_alive_interval: Duration,
    /// [`KEEP_ALIVE`] or [`HEARTBEAT`].
    keep_alive_event: Bytes,
    /// When the response ends.
    deadline: Instant,
    /// Fires when a keep-alive may be due or the response has to end. Events do not reset it: with a thousand clients
    /// on one stream, each event would reset a thousand timers.
    timer: Pin<Box<Sleep>>,
    /// Completes on shutdown, when the login ends, or when the client has closed its sending side. Like the timer, it is not
    /// recreated for each event.
    end_signal: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// The client's membership in its stream's group.
    membership: GroupMembership,
    /// Whether the client may join a broadcast: its task's last event was small, and no broadcast has released it
    /// since.
    may_join: bool,
    _gauge: SubscriberGauge,
    _ttl_keep_alive: TtlKeepAlive,
}

impl Subscriber {
    /// Makes a subscriber that starts with `first`. Even without messages, a control event tells the client its
    /// position.
    async fn new(
        app: App,
        request: ReadRequest,
        watch: Box<dyn TailWatch>,
        first: SharedRead,
        extensions: Extensions,
    ) -> Self {
        let now = Instant::now();
        let deadline = now + app.settings.sse_max_duration;
        let ended = app.ended();
        let incarnation = first.result.incarnation;
        let ttl_keep_alive = TtlKeepAlive::new(&app, &request.name, &first.result, deadline);
        let mut keep_alive_interval = app.settings.sse_keep_alive;
        let mut keep_alive_event = KEEP_ALIVE;
        if let Some(interval) = request.heartbeat {
            keep_alive_interval = keep_alive_interval.min(interval);
            keep_alive_event = HEARTBEAT;
        }
        let peer = Peer::of(&extensions);
        let half_close = peer.and_then(|peer| peer.half_close.clone());
        let writer = peer.and_then(|peer| peer.writer.clone());
        let membership = GroupMembership::new(app.clone(), request.name.clone(), incarnation, writer);
        let mut subscriber = Self {
            name: request.name,
            incarnation,
            watch: Some(watch),
            position: first.result.start,
            tail: WatchedTail {
                offset: Offset::ZERO,
                closed: false,
            },
            is_live: request.from == ReadFrom::Now,
            has_writer_timeout: first.stream.writer_timeout.is_some(),
            min_cursor: app.cursor(request.cursor),
            next: Next::Read,
            large_event: None,
            outbox: VecDeque::with_capacity(2),
            extensions,
            sent_at: now,
            deadline,
            timer: Box::pin(sleep_until((now + keep_alive_interval).min(deadline))),
            keep_alive_interval,
            keep_alive_event,
            end_signal: Box::pin(async move {
                tokio::select! {
                    () = ended => {}
                    () = half_closed(half_close.as_ref()) => {}
                }
            }),
            app,
            membership,
            may_join: false,
            _gauge: SubscriberGauge::new("sse"),
            _ttl_keep_alive: ttl_keep_alive,
        };
        let is_reconnect = matches!(request.from, ReadFrom::At(offset) if offset > Offset::ZERO);
        if is_reconnect && weir_mutant::is(Mutant::SkipAfterReconnect) {
            subscriber.position = first.event_end();
        } else if !first.result.is_empty() && !subscriber.app.read_delay().is_zero() {
            subscriber.defer(&first.result);
        } else {
            subscriber.app.charge(first.result.stored_bytes());
            subscriber.deliver(Arc::new(first)).await;
        }
        subscriber
    }

    /// Delays a client that is beyond its byte limit. Any status other than 200 would end a browser's `EventSource`
    /// for good. A control event tells the client its position, and the messages are read again later, so that they
    /// take no memory until then.
    fn defer(&mut self, first: &ReadResult) {
        // The replica that serves the next read may lag behind this one.
        self.tail = WatchedTail {
            offset: first.next_offset,
            closed: false,
        };
        let control = self.control(false, false);
        self.outbox.push_back(control.event_alone().into());
    }

    fn into_events(self) -> impl Stream<Item = Result<Bytes, Infallible>> {
        // Boxed, because `unfold` moves its state for every event.
        stream::unfold(Box::new(self), |mut subscriber| async move {
            let bytes = subscriber.pull().await?;
            Some((Ok(bytes), subscriber))
        })
    }

    /// The next bytes to send, or `None` at the end. A data event and its control event are sent together or not at
    /// all.
    async fn pull(&mut self) -> Option<Bytes> {
        loop {
            if let Some(event) = &mut self.large_event
                && let Some(piece) = event
                    .next_piece(&self.app.client, &self.app.gate.encoders, &self.extensions)
                    .await
            {
                return Some(piece);
            }
            self.large_event = None;
            if let Some(bytes) = self.outbox.pop_front() {
                self.sent_at = Instant::now();
                return Some(bytes);
            }
            match self.next {
                Next::End => return None,
                Next::Reconnect => {
                    self.next = Next::End;
                    return Some(RETRY);
                }
                Next::Read if Instant::now() >= self.deadline || self.app.has_ended() => self.next = Next::Reconnect,
                Next::Read => self.read_next().await,
                Next::Wait => self.wait().await,
                Next::Finish => Box::pin(self.finish()).await,
            }
        }
    }

    async fn read_next(&mut self) {
        // The client has history left to read, and has reached the limit of what it may read.
        let pause = if self.is_live {
            Duration::ZERO
        } else {
            self.app.read_delay()
        };
        if !pause.is_zero() {
            return self.pause(pause).await;
        }
        let batch = self.next_batch().await;
        if self.app.confirm_login().await.is_err() {
            self.next = Next::Reconnect;
            return;
        }
        match batch {
            Ok(batch) if batch.is_event_empty() => self.next = Next::Wait,
            Ok(batch) => self.deliver(batch).await,
            Err(ReadMiss::NoData { closed: false }) => self.next = Next::Wait,
            Err(ReadMiss::NoData { closed: true }) => self.next = Next::Finish,
            Err(ReadMiss::Failed(ReadError::OffsetTrimmed(earliest))) => {
                self.outbox.push_back(trimmed_event(earliest).into());
                self.next = Next::End;
            }
            // The headers are sent already, so ending the response is the only way to report this. The client learns
            // the reason when it reconnects.
            Err(ReadMiss::OverBudget | ReadMiss::Replaced | ReadMiss::Failed(_)) => self.next = Next::Reconnect,
        }
    }

    async fn pause(&mut self, pause: Duration) {
        tokio::select! {
            biased;
            () = &mut self.end_signal => self.next = Next::Reconnect,
            () = &mut self.timer => self.on_timer(),
            () = sleep(pause) => {}
        }
    }

    async fn next_batch(&mut self) -> Result<Arc<SharedRead>, ReadMiss> {
        let read_cache = &self.app.read_cache;
        let client = &self.app.client;
        let name = &self.name;
        let incarnation = self.incarnation;
        let position = self.position;
        if !self.is_live {
            let read = read_cache.after_for_connection(
                client,
                name,
                incarnation,
                position,
                self.tail.offset,
                &self.extensions,
            );
            let batch = read.await?;
            self.app.charge(batch.result.stored_bytes());
            return Ok(batch);
        }
        if self.membership.is_alone() {
            // Caching a read costs more than making it.
            return read_cache
                .after_uncached(client, name, incarnation, position, self.tail.offset)
                .await;
        }
        let batch = read_cache
            .after(client, name, incarnation, position, self.tail.offset)
            .await?;
        if batch.is_outdated(self.tail) {
            return read_cache
                .after_up_to(client, name, incarnation, position, self.tail)
                .await;
        }
        Ok(batch)
    }

    /// Queues a read as an event. Another client may have read it a moment ago, so this also considers what the watch
    /// has reported since.
    async fn deliver(&mut self, batch: Arc<SharedRead>) {
        let result = &batch.result;
        self.position = batch.event_end();
        let at_tail = result.at_tail && self.tail.offset <= result.next_offset;
        let is_closed_here = self.tail.closed && self.tail.offset == self.position;
        let at_end = at_tail && (result.closed || is_closed_here);
        let is_regular_end = at_end && (!self.has_writer_timeout || (result.closed && !batch.stream.is_abandoned));
        let control = self.control(at_tail, is_regular_end);
        if batch.is_large() {
            let app = &self.app;
            let prepared =
                Arc::clone(&batch).prepare_event(&app.client, &app.gate.responses, control, app.settings.compat);
            Box::pin(prepared).await;
        }
        if batch.is_event_empty() {
            self.outbox.push_back(control.event_alone().into());
        } else if !batch.can_share_event(&self.app.gate.responses) {
            self.large_event = Some(LargeEvent::new(
                Arc::clone(&batch).event_steps(self.app.settings.compat),
            ));
            self.outbox.push_back(control.event().into());
        } else {
            let (mut event, own_control) = batch.event(control, self.app.settings.compat);
            if batch.is_large() {
                // Counts as unsent until the socket has taken it. Its memory is reserved already.
                ResponsePermit::forced(&self.app.client, &self.app.gate.responses, &self.extensions, 0)
                    .held_by(std::slice::from_mut(&mut event));
            }
            self.outbox.push_back(event);
            self.outbox.extend(own_control);
        }
        self.is_live |= at_tail;
        self.may_join = !batch.is_large();
        self.next = match (at_tail, at_end) {
            (_, true) if is_regular_end => Next::End,
            (_, true) => Next::Finish,
            (true, false) => Next::Wait,
            (false, false) => Next::Read,
        };
    }

    fn control(&mut self, at_tail: bool, at_end: bool) -> Control {
        self.min_cursor = self.min_cursor.max(cursor::interval(self.app.clock.now()));
        Control {
            stream_next_offset: self.position,
            stream_cursor: (!at_end).then_some(self.min_cursor),
            up_to_date: at_tail,
            stream_closed: at_end,
        }
    }

    async fn wait(&mut self) {
        if self.join() {
            return self.wait_in_broadcast().await;
        }
        tokio::select! {
            biased;
            event = changed(&mut self.watch) => match event {
                TailEvent::Gone => Box::pin(self.resume()).await,
                event => self.on_tail_event(event),
            },
            () = &mut self.end_signal => self.next = Next::Reconnect,
            () = &mut self.timer => self.on_timer(),
        }
    }

    async fn resume(&mut self) {
        tokio::select! {
            biased;
            () = &mut self.end_signal => self.next = Next::Reconnect,
            event = resume(&self.app, &self.name, self.incarnation, &mut self.watch) => self.on_tail_event(event),
        }
    }

    /// Joins a broadcast. Nothing may be left to send.
    fn join(&mut self) -> bool {
        let progress = DeliveryProgress {
            position: self.position,
            cursor: self.min_cursor,
            sent_at: self.sent_at,
        };
        let is_eligible = self.may_join && self.is_live && self.position >= self.tail.offset;
        is_eligible && self.membership.join(progress)
    }

    async fn wait_in_broadcast(&mut self) {
        let membership = &self.membership;
        let timer_fired = tokio::select! {
            biased;
            // Something happened that broadcasts do not handle.
            () = membership.released() => {
                self.may_join = false;
                self.next = Next::Read;
                false
            }
            () = &mut self.end_signal => {
                self.next = Next::Reconnect;
                false
            }
            () = &mut self.timer => true,
        };
        if let Some(progress) = membership.leave() {
            self.position = progress.position;
            self.min_cursor = progress.cursor;
            self.sent_at = progress.sent_at;
        }
        if timer_fired {
            self.on_timer();
        }
    }

    /// Handles the timer, which may have been set before the last event was sent.
    fn on_timer(&mut self) {
        let now = Instant::now();
        if now >= self.deadline {
            self.next = Next::Reconnect;
            return;
        }
        if now >= self.sent_at + self.keep_alive_interval {
            // A heartbeat says that nothing was missed. Without one, the client tries another node.
            if self.keep_alive_event == HEARTBEAT && self.app.streams().is_cut_off(&self.name) {
                self.timer.as_mut().reset((now + HEARTBEAT_RETRY).min(self.deadline));
                return;
            }
            self.outbox.push_back(self.keep_alive_event.clone());
            self.sent_at = now;
        }
        let next = (self.sent_at + self.keep_alive_interval).min(self.deadline);
        self.timer.as_mut().reset(next);
    }

    fn on_tail_event(&mut self, event: TailEvent) {
        match event {
            // The stream may only be out of this node's reach.
            TailEvent::Gone => self.next = Next::Reconnect,
            TailEvent::Tail { next_offset, closed } => {
                self.tail = WatchedTail {
                    offset: next_offset,
                    closed,
                };
                if next_offset > self.position {
                    self.next = Next::Read;
                } else if closed && next_offset == self.position {
                    self.next = Next::Finish;
                }
            }
        }
    }

    /// Tells the client that the stream has ended.
    async fn finish(&mut self) {
        self.next = Next::End;
        let mut is_abandoned = false;
        // A watch does not tell who has closed the stream.
        if self.has_writer_timeout {
            match self
                .app
                .streams()
                .head(&self.app.client, &self.name, Consistency::Linearizable)
                .await
            {
                Ok(stream) if stream.incarnation == self.incarnation => is_abandoned = stream.is_abandoned,
                // The client learns more when it reconnects.
                _ => {
                    self.next = Next::Reconnect;
                    return;
                }
            }
        }
        let control = self.control(true, true);
        let event = if is_abandoned {
            control.abandoned_event()
        } else {
            control.event_alone()
        };
        self.outbox.push_back(event.into());
    }
}
