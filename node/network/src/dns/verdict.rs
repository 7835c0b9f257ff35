//! Decides whether to answer, forward or ignore a query. The code is pure, and `resolver` calls it
//! with the client's information.
//!
//! An address query for a cluster name is never forwarded, because otherwise every AAAA query would
//! leak the name to the upstream servers. Nothing is forwarded for a container that is attached only
//! to internal networks.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use cluster_types::{NetworkId, ServiceId};
use hickory_proto::op::{Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use hickory_proto::serialize::binary::BinDecodable as _;

use super::directory::{AddressOwner, Directory, ExternalAccess};
use super::reply::Reply;

/// The networks and names that apply to a client's query.
#[derive(Debug, Clone, Copy)]
pub struct QueryContext<'a> {
    /// The client's networks, in the order of its service's spec.
    pub networks: &'a [NetworkId],
    /// The index of all names on this node.
    pub directory: &'a Directory,
    /// The client's own addresses.
    pub addresses: &'a [Ipv4Addr],
    /// The names that only this client resolves, each with the name that it stands for.
    pub links: &'a BTreeMap<String, String>,
    /// Whether queries are forwarded from the client's own namespace, where its isolation applies.
    pub forwards_itself: bool,
}

impl<'a> QueryContext<'a> {
    /// Returns the context of a client without settings of its own.
    #[must_use]
    pub fn new(networks: &'a [NetworkId], directory: &'a Directory) -> Self {
        const NO_LINKS: &BTreeMap<String, String> = &BTreeMap::new();
        Self { networks, directory, addresses: &[], links: NO_LINKS, forwards_itself: false }
    }
}

/// The action to take for a query.
#[derive(Debug, Clone, PartialEq)]
pub enum QueryAction {
    /// Send this response.
    Reply(Reply),
    /// Forward the query, and send this response if no upstream server responds.
    Forward(Reply),
    /// Fetch all endpoints of these services and evaluate the query again. Send this response if they do not arrive.
    Complete(Vec<ServiceId>, Reply),
    /// Ignore the message, because it is not a query.
    Ignore,
}

impl QueryAction {
    /// Returns whether the response depends on another host.
    pub(super) fn is_remote(&self) -> bool {
        matches!(self, Self::Forward(_) | Self::Complete(..))
    }
}

/// Decides how to handle a message. `requester` is `None` if the sender is not a container.
#[must_use]
pub fn evaluate_query(bytes: &[u8], requester: Option<QueryContext<'_>>) -> QueryAction {
    let Ok(Header { metadata, counts }) = Header::from_bytes(bytes) else { return QueryAction::Ignore };
    if metadata.message_type == MessageType::Response {
        return QueryAction::Ignore;
    }
    let refusal = |code| QueryAction::Reply(Reply::for_header(&metadata, code));
    let Some(requester) = requester else { return refusal(ResponseCode::Refused) };
    if metadata.op_code != OpCode::Query {
        return refusal(ResponseCode::NotImp);
    }
    // The count is checked before parsing the rest, because an attacker could use many questions in
    // one message to consume memory.
    if counts.queries != 1 {
        return refusal(ResponseCode::FormErr);
    }
    match Message::from_vec(bytes) {
        Ok(query) => answer(&query, requester),
        Err(_) => refusal(ResponseCode::FormErr),
    }
}

fn answer(query: &Message, requester: QueryContext<'_>) -> QueryAction {
    let say = |code| QueryAction::Reply(Reply::for_query(query, code));
    let [question] = query.queries.as_slice() else { return say(ResponseCode::FormErr) };
    if query.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
        return say(ResponseCode::BADVERS);
    }
    if question.query_class != DNSClass::IN || matches!(question.query_type, RecordType::AXFR | RecordType::IXFR) {
        return say(ResponseCode::Refused);
    }
    let Some(name) = normalized_name(&question.name) else { return resolve_external(query, requester) };
    if let Some(address) = parse_reverse_name(&name) {
        let missing = requester.directory.missing_for_address(address, requester.networks);
        if !missing.is_empty() {
            return QueryAction::Complete(missing, Reply::for_query(query, ResponseCode::ServFail));
        }
        return match requester.directory.owner(address, requester.networks) {
            AddressOwner::Name(host) => QueryAction::Reply(host_reply(query, question, host)),
            // A DNS server in another container may have a reverse zone for its own network.
            AddressOwner::Hidden if requester.forwards_itself => resolve_external(query, requester),
            AddressOwner::Hidden => QueryAction::Reply(Reply::for_query(query, ResponseCode::NXDomain).authoritative()),
            AddressOwner::Foreign => resolve_external(query, requester),
        };
    }
    if is_zone_query(&name, question) && requester.directory.external_access(requester.networks) == ExternalAccess::Open {
        return resolve_external(query, requester);
    }
    let resolve = |name: &str| requester.directory.addresses(name, requester.networks, requester.addresses);
    let found = requester.links.get(&name).and_then(|target| resolve(target)).or_else(|| resolve(&name));
    let missing = requester.directory.missing_for_name(&name, requester.networks);
    if !missing.is_empty() {
        let known = found.map(|answer| address_reply(query, question, &answer.addresses));
        return QueryAction::Complete(missing, known.unwrap_or_else(|| Reply::for_query(query, ResponseCode::ServFail)));
    }
    match found {
        Some(answer) => QueryAction::Reply(address_reply(query, question, &answer.addresses).with_answer(answer)),
        None => resolve_external(query, requester),
    }
}

/// Returns whether a query asks for records that only a public zone has. A mail server or an ACME
/// client needs them even if a container has that domain as its host name or alias.
fn is_zone_query(name: &str, question: &Query) -> bool {
    name.contains('.')
        && matches!(question.query_type, RecordType::TXT | RecordType::SOA | RecordType::NS | RecordType::CAA | RecordType::SRV)
}

/// Builds a response with the addresses rotated by the query ID, which spreads the load of clients
/// that use the first address.
fn address_reply(query: &Message, question: &Query, addresses: &[Ipv4Addr]) -> Reply {
    let reply = Reply::for_query(query, ResponseCode::NoError).authoritative();
    if addresses.is_empty() || !matches!(question.query_type, RecordType::A | RecordType::ANY) {
        return reply;
    }
    let first = usize::from(query.metadata.id) % addresses.len();
    let turned = addresses[first..].iter().chain(&addresses[..first]);
    reply.with_addresses(&question.name, turned.copied())
}

fn host_reply(query: &Message, question: &Query, host: &str) -> Reply {
    let reply = Reply::for_query(query, ResponseCode::NoError).authoritative();
    let host = Name::from_labels(host.split('.').map(str::as_bytes));
    match host {
        Ok(host) if matches!(question.query_type, RecordType::PTR | RecordType::ANY) => reply.with_host(&question.name, host),
        _ => reply,
    }
}

/// Handles a query for a name outside the cluster.
fn resolve_external(query: &Message, requester: QueryContext<'_>) -> QueryAction {
    match requester.directory.external_access(requester.networks) {
        ExternalAccess::Open => QueryAction::Forward(Reply::for_query(query, ResponseCode::ServFail)),
        _ if requester.forwards_itself => QueryAction::Forward(Reply::for_query(query, ResponseCode::ServFail)),
        ExternalAccess::Closed => QueryAction::Reply(Reply::for_query(query, ResponseCode::NXDomain)),
        ExternalAccess::Unknown => QueryAction::Reply(Reply::for_query(query, ResponseCode::ServFail)),
    }
}

/// Returns a name in lowercase with dots between its labels, or `None` if a label cannot occur in a
/// cluster name.
fn normalized_name(name: &Name) -> Option<String> {
    let plain = |label: &[u8]| std::str::from_utf8(label).ok().filter(|label| !label.contains('.')).map(str::to_ascii_lowercase);
    let labels: Option<Vec<String>> = name.iter().map(plain).collect();
    labels.map(|labels| labels.join("."))
}

/// Parses the address from a reverse lookup name such as `4.3.2.10.in-addr.arpa`.
fn parse_reverse_name(name: &str) -> Option<Ipv4Addr> {
    let parts: Vec<&str> = name.strip_suffix(".in-addr.arpa")?.rsplit('.').collect();
    parts.join(".").parse().ok()
}
