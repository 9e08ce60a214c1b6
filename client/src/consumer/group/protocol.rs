//! Dispatches to the membership state machine selected by `group.protocol`.

use std::collections::BTreeSet;

use leat_protocol::messages::{ConsumerGroupHeartbeatRequest, HeartbeatRequest};
use leat_protocol::{Str, Uuid};
use tokio::time::Instant;

use super::consumer_membership::ConsumerMembership;
use super::gate::Lease;
use super::membership::{Action, ClassicMembership, Event, Settings};
use crate::GroupProtocol;
use crate::committed::ConsumerGroupMetadata;

#[derive(Debug)]
pub(super) enum Member {
    Classic(Box<ClassicMembership>),
    Consumer(Box<ConsumerMembership>),
}

/// A heartbeat that is due.
#[derive(Debug)]
pub(super) enum Heartbeat {
    Classic(HeartbeatRequest),
    Consumer(Box<ConsumerGroupHeartbeatRequest>),
}

macro_rules! of {
    ($self:expr, $member:ident => $what:expr) => {
        match $self {
            Member::Classic($member) => $what,
            Member::Consumer($member) => $what,
        }
    };
}

impl Member {
    pub(super) fn new(protocol: GroupProtocol, settings: Settings) -> Member {
        match protocol {
            GroupProtocol::Classic => Member::Classic(Box::new(ClassicMembership::new(settings))),
            GroupProtocol::Consumer => {
                Member::Consumer(Box::new(ConsumerMembership::new(settings, Uuid::from_u128(rand::random()))))
            }
        }
    }

    pub(super) fn identity(&self) -> &ConsumerGroupMetadata {
        of!(self, member => member.identity())
    }

    pub(super) fn lease(&self, now: Instant) -> Lease {
        if self.is_unsubscribed() {
            Lease::Unlimited
        } else if self.identity().generation < 0 {
            Lease::None
        } else {
            Lease::Until(of!(self, member => member.lease_end()).unwrap_or(now))
        }
    }

    /// The topics of all members, if this member is the leader of a classic group and so has to
    /// watch their metadata.
    pub(super) fn watched_topics(&self) -> Option<&BTreeSet<Str>> {
        match self {
            Member::Classic(member) => member.watched_topics(),
            Member::Consumer(_) => None,
        }
    }

    pub(super) fn topics(&self) -> &BTreeSet<Str> {
        of!(self, member => member.topics())
    }

    pub(super) fn is_unsubscribed(&self) -> bool {
        of!(self, member => member.is_unsubscribed())
    }

    pub(super) fn awaits_poll(&self) -> bool {
        of!(self, member => member.awaits_poll())
    }

    pub(super) fn next(&mut self, now: Instant) -> Option<Action> {
        of!(self, member => member.next(now))
    }

    pub(super) fn heartbeat(&mut self, now: Instant) -> Option<Heartbeat> {
        match self {
            Member::Classic(member) => member.heartbeat(now).map(Heartbeat::Classic),
            Member::Consumer(member) => member.heartbeat(now).map(|request| Heartbeat::Consumer(Box::new(request))),
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        of!(self, member => member.deadline())
    }

    pub(super) fn step(&mut self, now: Instant, event: Event) {
        of!(self, member => member.step(now, event));
    }
}
