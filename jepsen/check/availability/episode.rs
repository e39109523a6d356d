//! The probe's samples of one sickness, and what they say of a node or a stream at a given time.

use crate::history::{Body, Case, History, Leader, Observation, Sample, Service};

const NS_PER_MS: u64 = 1_000_000;

/// A sample with its event.
#[derive(Clone, Copy)]
pub(super) struct Seen<'a> {
    pub(super) index: u64,
    pub(super) at_ms: u64,
    pub(super) node: u32,
    pub(super) sample: &'a Sample,
}

/// A time in which a node always gave the same answer about its readiness, from the first such answer to the last.
#[derive(Clone, Copy)]
pub(super) struct Span {
    /// The event of the first answer.
    pub(super) index: u64,
    pub(super) from_ms: u64,
    pub(super) to_ms: u64,
}

/// One sickness from its begin to its end.
pub(super) struct Episode<'a> {
    pub(super) case: &'a Case,
    pub(super) nodes: u32,
    pub(super) streams: usize,
    pub(super) begin: Seen<'a>,
    pub(super) end: Seen<'a>,
    pub(super) last_leaders: &'a [Leader],
    /// What was seen in between.
    pub(super) samples: Vec<Seen<'a>>,
}

impl<'a> Episode<'a> {
    /// The complete episodes of a history.
    pub(super) fn all(history: &'a History) -> Vec<Self> {
        let mut episodes = Vec::new();
        let mut open: Option<Self> = None;
        for event in &history.events {
            let Body::Observation(Observation::Probe(sample)) = &event.body else {
                continue;
            };
            let seen = Seen {
                index: event.index,
                at_ms: event.time_ns / NS_PER_MS,
                node: event.node.unwrap_or_default(),
                sample,
            };
            match (sample, &mut open) {
                (Sample::Begin { case, streams }, _) => {
                    open = Some(Self {
                        case,
                        nodes: history.run.nodes,
                        streams: *streams,
                        begin: seen,
                        end: seen,
                        last_leaders: &[],
                        samples: Vec::new(),
                    });
                }
                (Sample::End { leaders }, Some(episode)) => {
                    episode.end = seen;
                    episode.last_leaders = leaders;
                    episodes.extend(open.take());
                }
                (_, Some(episode)) => episode.samples.push(seen),
                (_, None) => {}
            }
        }
        episodes
    }

    /// The samples of one node.
    pub(super) fn on(&self, node: u32) -> impl Iterator<Item = &Seen<'a>> {
        self.samples.iter().filter(move |seen| seen.node == node)
    }

    /// The times in which a node said that it was ready.
    pub(super) fn ready(&self, node: u32) -> Vec<Span> {
        self.spans(node, &Sample::Readiness { is_ready: true })
    }

    /// The times in which it did not.
    pub(super) fn unready(&self, node: u32) -> Vec<Span> {
        self.spans(node, &Sample::Readiness { is_ready: false })
    }

    fn spans(&self, node: u32, answer: &Sample) -> Vec<Span> {
        let answers = self
            .on(node)
            .filter(|seen| matches!(seen.sample, Sample::Readiness { .. }));
        let answers = Vec::from_iter(answers);
        let runs = answers.split(|seen| seen.sample != answer);
        let spans = runs.filter_map(|run| {
            Some(Span {
                index: run.first()?.index,
                from_ms: run.first()?.at_ms,
                to_ms: run.last()?.at_ms,
            })
        });
        spans.collect()
    }

    /// The first acknowledgement, by any node, of an append that a reader at `next` lacks.
    pub(super) fn first_missing(&self, of_stream: usize, next: u64) -> Option<&Seen<'a>> {
        self.samples.iter().find(|seen| match seen.sample {
            Sample::Request {
                service: Service::Append,
                stream,
                outcome: Ok(Some(tail)),
                ..
            } => *stream == of_stream && *tail > next,
            _ => false,
        })
    }

    /// Describes a time, for an error.
    pub(super) fn moment(&self, at_ms: u64) -> String {
        let since_ms = at_ms.saturating_sub(self.begin.at_ms);
        let targets = self.case.targets(self.nodes).join(" ");
        format!("{since_ms} ms into {} of {targets}", self.case.sickness.name())
    }
}
