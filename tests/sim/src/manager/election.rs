//! Raft leader election.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ELECTION_TIMEOUT_MS, Follower, LogEntry, Manager, RaftMessage, Role};
use crate::context::Context;

impl Manager {
    /// Restarts the election timeout.
    pub(super) fn reset_election_timer(&mut self, context: &mut Context) {
        self.stand_at = context.now + context.chance.within(ELECTION_TIMEOUT_MS);
    }

    /// Moves to a newer term as a follower.
    pub(super) fn advance_term(&mut self, term: u64, context: &mut Context) {
        self.disk.term = term;
        self.disk.vote = None;
        self.leads = None;
        self.verified = self.verified.min(self.commit);
        self.become_follower(context);
    }

    pub(super) fn become_follower(&mut self, context: &mut Context) {
        if self.is_leader() {
            context.log(&format!("manager {} leads no longer", self.id));
            self.reset_election_timer(context);
            self.end_lead(context);
            self.leads = None;
            self.verified = self.commit;
        }
        self.role = Role::Follower;
    }

    /// Becomes a candidate and requests votes.
    pub(super) fn start_election(&mut self, context: &mut Context) {
        self.disk.term += 1;
        self.disk.vote = Some(self.id);
        self.leads = None;
        self.verified = self.commit;
        self.role = Role::Candidate { votes: 1 << self.id };
        self.reset_election_timer(context);
        context.trace.mix(self.disk.term);
        let ask = RaftMessage::RequestVote { term: self.disk.term, last: self.disk.log.last(), last_term: self.disk.log.last_term() };
        for other in self.others() {
            context.send_raft(self.id, other, ask.clone());
        }
        self.elected_by(self.id, context);
    }

    /// Handles a vote request. The vote is granted only if the candidate's log is at least as up to
    /// date as this one.
    pub(super) fn on_vote_request(&mut self, from: usize, term: u64, (last_term, last): (u64, u64), context: &mut Context) {
        let own = (self.disk.log.last_term(), self.disk.log.last());
        let is_current = (last_term, last) >= own;
        let is_granted = term == self.disk.term && is_current && self.disk.vote.is_none_or(|vote| vote == from);
        if is_granted {
            self.disk.vote = Some(from);
            self.reset_election_timer(context);
        }
        context.send_raft(self.id, from, RaftMessage::Vote { term: self.disk.term, is_granted });
    }

    /// Counts a vote in the current term, and becomes the leader on a majority.
    pub(super) fn elected_by(&mut self, voter: usize, context: &mut Context) {
        let Role::Candidate { votes } = &mut self.role else { return };
        *votes |= 1 << voter;
        let votes = votes.count_ones() as usize;
        if votes < self.majority() {
            return;
        }
        let next = self.disk.log.last() + 1;
        let followers: BTreeMap<usize, Follower> =
            self.others().map(|other| (other, Follower { next, heard: context.now, ..Follower::default() })).collect();
        let mark = self.disk.log.append(Arc::new(LogEntry { term: self.disk.term, entry: None }));
        self.role = Role::Leader { followers, mark };
        self.leads = Some(self.id);
        self.beat_at = 0;
        context.log(&format!("manager {} is elected for term {}", self.id, self.disk.term));
        context.watch.elected(self.id, self.disk.term);
        self.sync(context);
        self.replicate(context);
    }

    /// Accepts `from` as the leader and returns `true`, unless its term is outdated.
    pub(super) fn accept_leader(&mut self, from: usize, term: u64, context: &mut Context) -> bool {
        if term < self.disk.term {
            context.send_raft(self.id, from, RaftMessage::Appended { term: self.disk.term, is_match: false, matched: 0 });
            return false;
        }
        self.become_follower(context);
        self.leads = Some(from);
        self.reset_election_timer(context);
        true
    }

    pub(super) fn others(&self) -> impl Iterator<Item = usize> + use<> {
        let own = self.id;
        (0..self.count).filter(move |other| *other != own)
    }
}
