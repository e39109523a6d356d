//! A node's status, and its causes.

use weir_proto::control as pb;

/// A node's status. `../../README.md` draws the transitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// Its replicas are being opened, or are catching up.
    Starting,
    Healthy,
    /// It works, but has failed too recently to lead.
    Probation,
    /// An operator keeps leadership off it.
    Cordoned,
    /// It works, but worse than the others.
    Impaired,
    /// It cannot reach the leaders that other nodes may have.
    CutOff,
    /// It cannot write.
    Stalled,
    /// It takes no part in the cluster.
    Isolated,
    Stopping,
}

impl Status {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Probation => "probation",
            Self::Cordoned => "cordoned",
            Self::Impaired => "impaired",
            Self::CutOff => "cut-off",
            Self::Stalled => "stalled",
            Self::Isolated => "isolated",
            Self::Stopping => "stopping",
        }
    }

    fn is_failure(self) -> bool {
        matches!(self, Self::Impaired | Self::CutOff | Self::Stalled)
    }

    /// The name of the transition from this status to `next`.
    pub(super) fn transition_to(self, next: Self) -> &'static str {
        match (self, next) {
            (_, Self::Stopping) => "stop",
            (_, Self::Isolated) => "isolate",
            (_, Self::Impaired | Self::CutOff | Self::Stalled) => "fail",
            (_, Self::Starting) => "open",
            (Self::Starting, _) => "catch-up",
            (Self::Isolated, _) => "rejoin",
            (Self::Impaired | Self::CutOff | Self::Stalled, _) => "recover",
            (_, Self::Cordoned) => "cordon",
            (Self::Cordoned, _) => "uncordon",
            (_, Self::Probation) => "flap",
            (_, Self::Healthy) => "prove",
        }
    }
}

/// How well a node is suited to lead, from best to worst. Leadership is only handed to a better node, so it cannot go in circles.
/// Nodes send each other these numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    Fit = 0,
    Unproven = 1,
    /// It works, so it is still better than a node that does not.
    Unwanted = 2,
    Impaired = 3,
    Unable = 4,
}

impl Fitness {
    /// The fitness of another node. One that does not know the asker yet reports only whether it has trouble.
    pub(crate) fn of(hello: &pb::HelloReply) -> Self {
        let reported = match hello.health.as_ref().map(|health| health.fitness) {
            _ if hello.is_isolated => Self::Unable,
            None if hello.trouble.is_empty() => Self::Fit,
            Some(0) => Self::Fit,
            Some(1) => Self::Unproven,
            Some(2) => Self::Unwanted,
            Some(3) | None => Self::Impaired,
            Some(_) => Self::Unable,
        };
        if hello.starting {
            reported.max(Self::Unproven)
        } else {
            reported
        }
    }
}

/// How well a node can serve clients, from worst to best. Nodes send each other these numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Service {
    #[default]
    None = 0,
    /// Like [`Self::Forwarding`], ever since it was started.
    Starting = 1,
    /// Some of its replicas are not up to date, but it can forward their groups' requests.
    Forwarding = 2,
    Complete = 3,
}

impl Service {
    /// That of another node. One that is still opening, or does not know the caller yet, sends no report.
    pub(super) fn of(hello: &pb::HelloReply) -> Self {
        let is_ready = hello.health.as_ref().map_or(!hello.starting, |health| health.is_ready);
        match hello.health.as_ref().and_then(|health| health.service) {
            None if is_ready => Self::Complete,
            None | Some(0) => Self::None,
            Some(1) => Self::Starting,
            Some(2) => Self::Forwarding,
            Some(_) => Self::Complete,
        }
    }
}

/// Why a node is not simply healthy. Of several causes, the first one is reported, so a cause precedes its symptoms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Stopping,
    NoAuth,
    Isolated,
    Removed,
    DiskStalled,
    CpuStarved,
    PortBlocked,
    OtherVersion,
    Opening,
    CatchingUp,
    NoMajority,
    LeaderUnreachable,
    LinkBroken,
    ClockWrong,
    DiskFull,
    DiskSlow,
    NetworkSlow,
    ApplyStalled,
    /// Its storage hangs, and no majority is faster.
    StorageHung,
    CommitsSlow,
    ReplicaStopped,
    Diverged,
    Rebuilding,
    Lagging,
    Cordoned,
    RecentFailures,
}

impl Cause {
    /// A lack of progress, which may seem to end only because the node no longer leads.
    pub(crate) const SICKNESSES: [Self; 8] = [
        Self::DiskStalled,
        Self::CpuStarved,
        Self::PortBlocked,
        Self::LinkBroken,
        Self::DiskSlow,
        Self::NetworkSlow,
        Self::ApplyStalled,
        Self::CommitsSlow,
    ];

    /// A node with trouble in only some replicas stays fit, as the others may well lead.
    fn effects(self) -> (&'static str, Status, Fitness) {
        match self {
            Self::Stopping => ("stopping", Status::Stopping, Fitness::Unable),
            Self::NoAuth => ("no-auth", Status::Isolated, Fitness::Impaired),
            Self::Isolated => ("isolated", Status::Isolated, Fitness::Fit),
            Self::Removed => ("removed", Status::Isolated, Fitness::Fit),
            Self::DiskStalled => ("disk-stalled", Status::Stalled, Fitness::Unable),
            Self::CpuStarved => ("cpu-starved", Status::Impaired, Fitness::Impaired),
            Self::PortBlocked => ("port-blocked", Status::CutOff, Fitness::Impaired),
            Self::OtherVersion => ("other-version", Status::Isolated, Fitness::Fit),
            Self::Opening => ("opening", Status::Starting, Fitness::Fit),
            Self::CatchingUp => ("catching-up", Status::Starting, Fitness::Fit),
            Self::NoMajority => ("no-majority", Status::CutOff, Fitness::Impaired),
            Self::LeaderUnreachable => ("leader-unreachable", Status::CutOff, Fitness::Impaired),
            Self::LinkBroken => ("link-broken", Status::Impaired, Fitness::Impaired),
            Self::ClockWrong => ("clock-wrong", Status::Impaired, Fitness::Impaired),
            Self::DiskFull => ("disk-full", Status::Impaired, Fitness::Impaired),
            Self::DiskSlow => ("disk-slow", Status::Impaired, Fitness::Impaired),
            Self::NetworkSlow => ("network-slow", Status::Impaired, Fitness::Impaired),
            Self::ApplyStalled => ("apply-stalled", Status::Impaired, Fitness::Impaired),
            // Moving leadership would not help.
            Self::StorageHung => ("storage-hung", Status::Impaired, Fitness::Fit),
            Self::CommitsSlow => ("commits-slow", Status::Impaired, Fitness::Impaired),
            Self::ReplicaStopped => ("replica-stopped", Status::Impaired, Fitness::Fit),
            Self::Diverged => ("diverged", Status::Impaired, Fitness::Fit),
            Self::Rebuilding => ("rebuilding", Status::Impaired, Fitness::Fit),
            Self::Lagging => ("lagging", Status::Impaired, Fitness::Fit),
            Self::Cordoned => ("cordoned", Status::Cordoned, Fitness::Unwanted),
            Self::RecentFailures => ("recent-failures", Status::Probation, Fitness::Unproven),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        let (name, _, _) = self.effects();
        name
    }

    fn status(self) -> Status {
        let (_, status, _) = self.effects();
        status
    }

    fn fitness(self) -> Fitness {
        let (_, _, fitness) = self.effects();
        fitness
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) cause: Cause,
    /// A sentence for operators.
    pub(crate) detail: String,
    /// Whether clients should still come to the node.
    pub(crate) may_serve: bool,
}

/// Whether a node may lead and serve, and why not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Diagnosis {
    /// Ordered by cause.
    findings: Vec<Finding>,
    /// The running nodes to which its link is broken, whoever is to blame.
    pub(super) broken_links: Vec<u64>,
    pub(super) service: Service,
}

impl Default for Diagnosis {
    fn default() -> Self {
        super::judge::judge(&super::Facts::default())
    }
}

impl Diagnosis {
    pub(super) fn new(mut findings: Vec<Finding>, broken_links: Vec<u64>, service: Service) -> Self {
        findings.sort_by_key(|finding| finding.cause);
        Self {
            findings,
            broken_links,
            service,
        }
    }

    pub(crate) fn main_finding(&self) -> Option<&Finding> {
        self.findings.first()
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        self.main_finding().map(|finding| finding.cause)
    }

    pub(crate) fn status(&self) -> Status {
        self.cause().map_or(Status::Healthy, Cause::status)
    }

    pub(crate) fn fitness(&self) -> Fitness {
        let all = self.findings.iter().map(|finding| finding.cause.fitness());
        all.max().unwrap_or(Fitness::Fit)
    }

    pub(super) fn may_lead(&self) -> bool {
        self.fitness() == Fitness::Fit && self.status() != Status::Isolated
    }

    pub(crate) fn has(&self, cause: Cause) -> bool {
        self.findings.iter().any(|finding| finding.cause == cause)
    }

    pub(crate) fn is_sick(&self) -> bool {
        Cause::SICKNESSES.into_iter().any(|cause| self.has(cause))
    }

    /// Why groups suffer if the node leads them.
    pub(crate) fn trouble(&self) -> Option<&str> {
        let mut findings = self.findings.iter();
        let finding = findings.find(|finding| finding.cause.fitness() >= Fitness::Impaired)?;
        Some(&finding.detail)
    }

    pub(crate) fn why_not_ready(&self) -> Option<&Finding> {
        self.findings.iter().find(|finding| !finding.may_serve)
    }

    pub(super) fn log_transition(&self, previous: &Self) {
        let is_failure = self.status().is_failure();
        let has_new_cause = is_failure && self.cause() != previous.cause();
        if self.status() == previous.status() && !has_new_cause {
            return;
        }
        let transition = previous.status().transition_to(self.status());
        let status = self.status().name();
        let cause = self.main_finding().map(|finding| finding.detail.as_str());
        if is_failure {
            tracing::warn!(transition, status, cause, "this node's status changed");
        } else {
            tracing::info!(transition, status, cause, "this node's status changed");
        }
    }
}
