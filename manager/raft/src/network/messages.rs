//! The messages whose encoding differs from that of openraft's types. Managers of all releases must understand each
//! other, and `MessagePack` arrays cannot gain or lose a field.

use openraft::raft::{AppendError, AppendResult, StreamAppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use crate::types::{LogId, TypeConfig, Vote};

/// A request for a vote or a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Candidacy {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// Whether the leader asked for this election.
    is_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for Candidacy {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        Self { vote: request.vote, last_log_id: request.last_log_id, is_transfer: request.leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// Returns the request for a voter whose vote is `own`. The lease of the voter's leader does not apply if the
    /// candidate and the voter have both lost that leader, or to a transfer that no later election has overtaken.
    pub(super) fn into_request(self, own: Vote, is_leader_lost: bool) -> VoteRequest<TypeConfig> {
        let is_current_transfer = self.is_transfer && own.leader_id.term < self.vote.leader_id.term;
        VoteRequest { leadership_transfer_from: (is_current_transfer || is_leader_lost).then_some(own), ..self.into_pre_vote() }
    }

    pub(super) fn into_pre_vote(self) -> VoteRequest<TypeConfig> {
        VoteRequest::new(self.vote, self.last_log_id)
    }
}

/// Converts the result of an append to the response on an append stream.
pub(super) fn stream_response(result: AppendResult<TypeConfig>) -> StreamAppendResult<TypeConfig> {
    result.map_err(Into::into)
}

/// The response of the method `Append`.
#[derive(Debug, Serialize)]
pub(super) enum AppendResponse {
    Success,
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer_in_term_5() -> Candidacy {
        rmp_serde::from_slice(b"\x93\x92\x92\x05\x02\xc2\xc0\xc3").unwrap()
    }

    #[test]
    fn the_messages_keep_their_released_encoding() {
        let request = VoteRequest { leadership_transfer_from: Some(Vote::new_committed(4, 1)), ..VoteRequest::new(Vote::new(5, 2), None) };
        assert_eq!(rmp_serde::to_vec(&Candidacy::from(request.clone())).unwrap(), b"\x93\x92\x92\x05\x02\xc2\xc0\xc3");
        assert_eq!(transfer_in_term_5().into_request(Vote::new_committed(4, 1), false), request);
        let refused = || Err(AppendError::HigherVote(Vote::new(5, 2)));
        assert_eq!(rmp_serde::to_vec(&stream_response(refused())).unwrap(), b"\x81\xa3Err\x81\xaaHigherVote\x92\x92\x05\x02\xc2");
        assert_eq!(rmp_serde::to_vec(&AppendResponse::from(refused())).unwrap(), b"\x81\xaaHigherVote\x92\x92\x05\x02\xc2");
        assert_eq!(rmp_serde::to_vec(&AppendResponse::from(Ok(None))).unwrap(), b"\xa7Success");
    }

    #[test]
    fn a_delayed_transfer_does_not_override_the_lease_of_a_later_leader() {
        let later = Vote::new_committed(5, 1);
        assert_eq!(transfer_in_term_5().into_request(later, false).leadership_transfer_from, None);
        assert_eq!(transfer_in_term_5().into_request(later, true).leadership_transfer_from, Some(later));
    }
}
