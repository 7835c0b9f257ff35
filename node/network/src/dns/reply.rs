//! Builds, encodes and truncates DNS responses. The code is pure: `verdict` creates the responses,
//! and the UDP and TCP servers send them.

use std::net::Ipv4Addr;

use hickory_proto::op::{Edns, Message, Metadata, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, PTR};
use hickory_proto::rr::{Name, RData, Record};

use super::directory::Answer;

/// The TTL of records in seconds. It is short because a service's tasks change.
const TTL: u32 = 2;
/// The lower and upper limit on the UDP payload size that a client may request with EDNS. The upper
/// limit avoids IP fragmentation.
const UDP_PAYLOAD_LIMITS: (u16, u16) = (512, 1232);
/// The size of an A record whose name is a compression pointer to the question.
const A_RECORD_BYTES: usize = 16;

/// A DNS response that has not been encoded yet.
#[derive(Debug, Clone, PartialEq)]
pub struct Reply {
    /// The response message.
    pub message: Message,
    /// The maximum size of a UDP response to this client.
    pub payload: u16,
    /// The addresses of the cluster that the response contains.
    pub answer: Option<Answer>,
}

impl Reply {
    /// Creates a response from the query's header alone, for use when the rest of the query has not
    /// been parsed.
    pub(super) fn for_header(query: &Metadata, code: ResponseCode) -> Self {
        let mut message = Message::response(query.id, query.op_code);
        message.metadata = Metadata::response_from_request(query);
        message.metadata.recursion_available = true;
        message.metadata.response_code = code;
        Self { message, payload: UDP_PAYLOAD_LIMITS.0, answer: None }
    }

    /// Creates a response to a query, without answer records.
    pub(super) fn for_query(query: &Message, code: ResponseCode) -> Self {
        let mut reply = Self::for_header(&query.metadata, code);
        reply.message.queries.clone_from(&query.queries);
        if query.edns.is_some() {
            let mut edns = Edns::new();
            edns.set_max_payload(UDP_PAYLOAD_LIMITS.1).set_version(0);
            reply.message.edns = Some(edns);
            reply.payload = query.max_payload().clamp(UDP_PAYLOAD_LIMITS.0, UDP_PAYLOAD_LIMITS.1);
        }
        reply
    }

    /// Sets the authoritative flag, which applies because the view holds all names of the cluster.
    pub(super) fn authoritative(mut self) -> Self {
        self.message.metadata.authoritative = true;
        self
    }

    /// Adds an A record for each address.
    pub(super) fn with_addresses(mut self, name: &Name, addresses: impl Iterator<Item = Ipv4Addr>) -> Self {
        self.message.answers.extend(addresses.map(|address| Record::from_rdata(name.clone(), TTL, RData::A(A(address)))));
        self
    }

    /// Records where the response's addresses come from, if it has any.
    pub(super) fn with_answer(mut self, answer: Answer) -> Self {
        self.answer = Some(answer).filter(|_| !self.message.answers.is_empty());
        self
    }

    /// Adds a PTR record.
    pub(super) fn with_host(mut self, name: &Name, host: Name) -> Self {
        self.message.answers.push(Record::from_rdata(name.clone(), TTL, RData::PTR(PTR(host))));
        self
    }

    /// Returns the question that the response echoes.
    pub(super) fn question(&self) -> Option<&Query> {
        self.message.queries.first()
    }

    /// Encodes the response for UDP with as many answers as fit, setting the TC flag if any are
    /// dropped. Returns no bytes if encoding fails.
    pub(super) fn encode_udp(self) -> Vec<u8> {
        let limit = usize::from(self.payload);
        encode(self.message, limit)
    }

    /// Encodes the response for TCP.
    pub(super) fn encode_tcp(self) -> Vec<u8> {
        encode(self.message, usize::from(u16::MAX))
    }
}

/// Encodes a message in at most `limit` bytes. It keeps as many answers as fit, because some
/// resolvers use a truncated response instead of retrying over TCP.
fn encode(mut message: Message, limit: usize) -> Vec<u8> {
    truncate_answers(&mut message, limit / A_RECORD_BYTES);
    loop {
        let Ok(bytes) = message.to_vec() else { return Vec::new() };
        if bytes.len() <= limit {
            return bytes;
        }
        if message.answers.is_empty() {
            return Vec::new();
        }
        let excess = (bytes.len() - limit).div_ceil(A_RECORD_BYTES);
        let most = message.answers.len().saturating_sub(excess);
        truncate_answers(&mut message, most);
    }
}

fn truncate_answers(message: &mut Message, most: usize) {
    if message.answers.len() > most {
        message.answers.truncate(most);
        message.metadata.truncation = true;
    }
}
