//! Admission of agent sessions: distinguishes a reconnecting agent from two machines that share one
//! node identity. Called by the dispatcher's session registry.
//!
//! An agent generates a nonce each time it starts, and a machine has a new boot ID after each boot.
//! A new nonce with the same boot ID is a restarted agent, which replaces the old session. A
//! different boot ID is either a rebooted machine or a clone, so it is rejected if the old session
//! was recently active. A replaced nonce never returns in normal operation: an agent that presents
//! it is running alongside its replacement.

use std::collections::VecDeque;
use std::time::Duration;

use cluster_types::Timestamp;

/// The number of replaced nonces remembered per node.
const MAX_REPLACED_NONCES: usize = 16;

/// The identity that an agent presents in its first message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentInstance {
    /// Generated each time the agent starts.
    pub nonce: String,
    /// The boot ID, which changes each time the machine starts.
    pub boot: String,
}

/// A node's current session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentSession {
    /// The agent that opened the session.
    pub arrival: AgentInstance,
    /// The time of the session's last message.
    pub heard: Timestamp,
}

/// Whether to accept a new session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdmissionDecision {
    /// Accept the session and close the node's previous session, if any.
    Open,
    /// Reject: another machine has a live session with this identity.
    Copied,
    /// Reject: this agent was replaced by a later instance or by a clone of its machine.
    Replaced,
}

/// The nonces of a node's replaced agent instances.
#[derive(Debug, Clone, Default)]
pub struct ReplacedNonces {
    replaced: VecDeque<String>,
}

impl ReplacedNonces {
    /// Decides whether to accept a new session. The current session counts as live unless its last
    /// message is older than `silence`.
    #[must_use]
    pub fn judge(&self, present: Option<&CurrentSession>, arrival: &AgentInstance, silence: Duration, now: Timestamp) -> AdmissionDecision {
        if self.replaced.contains(&arrival.nonce) {
            return AdmissionDecision::Replaced;
        }
        let Some(present) = present else { return AdmissionDecision::Open };
        let lives = now.since(present.heard) <= silence;
        if lives && present.arrival.boot != arrival.boot { AdmissionDecision::Copied } else { AdmissionDecision::Open }
    }

    /// Records that the session with this nonce was replaced by a session with another nonce.
    pub fn replace(&mut self, nonce: String) {
        self.replaced.push_back(nonce);
        if self.replaced.len() > MAX_REPLACED_NONCES {
            self.replaced.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Duration = Duration::from_secs(2);

    fn arrival(nonce: &str, boot: &str) -> AgentInstance {
        AgentInstance { nonce: nonce.into(), boot: boot.into() }
    }

    fn present(nonce: &str, boot: &str, heard: u64) -> CurrentSession {
        CurrentSession { arrival: arrival(nonce, boot), heard: Timestamp(heard) }
    }

    fn admit(nonces: &ReplacedNonces, present: Option<CurrentSession>, arrival: &AgentInstance, now: u64) -> AdmissionDecision {
        nonces.judge(present.as_ref(), arrival, SILENCE, Timestamp(now))
    }

    #[test]
    fn an_agent_that_reconnects_or_restarts_is_admitted() {
        let nonces = ReplacedNonces::default();
        assert_eq!(admit(&nonces, None, &arrival("a", "x"), 0), AdmissionDecision::Open);
        assert_eq!(admit(&nonces, Some(present("a", "x", 0)), &arrival("a", "x"), 1), AdmissionDecision::Open);
        assert_eq!(admit(&nonces, Some(present("a", "x", 0)), &arrival("b", "x"), 1), AdmissionDecision::Open);
    }

    #[test]
    fn a_cloned_machine_is_rejected_while_the_original_is_alive() {
        let nonces = ReplacedNonces::default();
        assert_eq!(admit(&nonces, Some(present("a", "x", 1000)), &arrival("b", "y"), 3000), AdmissionDecision::Copied);
        assert_eq!(admit(&nonces, Some(present("a", "x", 1000)), &arrival("b", "y"), 3001), AdmissionDecision::Open);
    }

    #[test]
    fn a_replaced_nonce_is_rejected_until_it_is_evicted() {
        let mut nonces = ReplacedNonces::default();
        nonces.replace("a".into());
        assert_eq!(admit(&nonces, Some(present("b", "x", 0)), &arrival("a", "x"), 1), AdmissionDecision::Replaced);
        assert_eq!(admit(&nonces, None, &arrival("a", "x"), 1), AdmissionDecision::Replaced);
        for number in 0..MAX_REPLACED_NONCES {
            nonces.replace(number.to_string());
        }
        assert_eq!(admit(&nonces, None, &arrival("a", "x"), 1), AdmissionDecision::Open, "memory is bounded");
    }
}
