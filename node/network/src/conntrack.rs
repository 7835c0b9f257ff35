//! Deletes outdated conntrack entries. Otherwise a UDP client that reuses its source port would be
//! forwarded to a removed container forever, or never to the container of a newly published port.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::NetworkError;
use crate::netfilter::Netfilter;
use crate::netfilter::message::{ACK, DUMP, REQUEST, attribute, find, nested, number};

const GET: u16 = (1 << 8) | 1;
const DELETE: u16 = (1 << 8) | 2;
const GET_STATISTICS: u16 = (1 << 8) | 5;
/// `CTA_STATS_GLOBAL_ENTRIES`.
const ENTRIES: u16 = 1;
const TUPLE_ORIG: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const PROTOCOL_INFO: u16 = 4;
/// `CTA_PROTOINFO_TCP`, and `CTA_PROTOINFO_TCP_STATE` nested in it.
const TCP_INFO: u16 = 1;
const TCP_STATE: u16 = 1;
/// `TIME_WAIT` and `CLOSE`, the states of closed TCP connections.
const CLOSED_TCP_STATES: [u8; 2] = [7, 8];
const ID: u16 = 12;
const ZONE: u16 = 18;
const FILTER: u16 = 25;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const IP_SRC: u16 = 1;
const IP_DST: u16 = 2;
const PROTO_NUM: u16 = 1;
const PROTO_DST_PORT: u16 = 3;
/// The filter flag that matches on the source address.
const FILTER_SOURCE: u32 = 1;
const UDP: u8 = 17;
/// Reading this many entries costs about as much as one scan of the whole table in the kernel.
const ENTRIES_PER_TABLE_SCAN: usize = 10_000;
/// The maximum number of entries that one call deletes. The rest expire on their own.
const MAX_DELETIONS: usize = 20_000;

/// Selects which conntrack entries of an address are deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FlushScope {
    /// All connections from or to the address, except closed ones.
    Active,
    /// UDP flows that were translated to the address from a service VIP or a published port.
    DnatUdp,
    /// All UDP flows that lead to the address.
    Udp,
}

/// Deletes the conntrack entries of `addresses` and returns their number. Blocks while it reads the
/// conntrack table.
pub(crate) fn flush(netfilter: &Netfilter, addresses: &BTreeSet<Ipv4Addr>, which: FlushScope) -> Result<usize, NetworkError> {
    let mut entries = Vec::new();
    let mut take = |body: &[u8]| {
        if entries.len() < MAX_DELETIONS {
            entries.extend(ConntrackEntry::read(body).filter(|found| found.matches(addresses, which)).map(|found| found.name));
        }
    };
    // A flow that was translated to an address has that address as the source of its reply tuple,
    // so `DnatUdp` needs to search only reply tuples.
    let sides: &[u16] = if which != FlushScope::Active { &[TUPLE_REPLY] } else { &[TUPLE_ORIG, TUPLE_REPLY] };
    let looks: Vec<Vec<u8>> = addresses.iter().flat_map(|address| sides.iter().map(|side| filter(*address, *side))).collect();
    let is_cheaper = is_full_dump_cheaper(netfilter, looks.len())?;
    let looked = !is_cheaper && looks.iter().try_for_each(|look| netfilter.exchange(GET, REQUEST | DUMP, look, &mut take)).is_ok();
    if !looked {
        netfilter.exchange(GET, REQUEST | DUMP, &[], &mut take)?;
    }
    Ok(delete(netfilter, &entries))
}

/// Deletes the UDP flows to `ports` that are not translated, and returns their number. Blocks while it reads
/// the conntrack table.
pub(crate) fn flush_untranslated(netfilter: &Netfilter, ports: &BTreeSet<u16>) -> Result<usize, NetworkError> {
    flush_where(netfilter, |found| found.protocol == UDP && !found.is_translated && ports.contains(&found.port))
}

/// Like [`flush_untranslated`], for all UDP flows to `ports`.
pub(crate) fn flush_udp(netfilter: &Netfilter, ports: &BTreeSet<u16>) -> Result<usize, NetworkError> {
    flush_where(netfilter, |found| found.protocol == UDP && ports.contains(&found.port))
}

/// Counts the TCP connections to some addresses and ports that are not closed.
pub(crate) fn count_open(netfilter: &Netfilter, addresses: &BTreeSet<Ipv4Addr>, ports: &BTreeSet<u16>) -> Result<usize, NetworkError> {
    let is_meant =
        |it: ConntrackEntry| it.protocol != UDP && !it.has_ended && ports.contains(&it.port) && addresses.contains(&it.destination);
    let mut count = 0;
    netfilter.exchange(GET, REQUEST | DUMP, &[], |body| count += usize::from(ConntrackEntry::read(body).is_some_and(is_meant)))?;
    Ok(count)
}

fn flush_where(netfilter: &Netfilter, is_meant: impl Fn(&ConntrackEntry) -> bool) -> Result<usize, NetworkError> {
    let mut entries = Vec::new();
    netfilter.exchange(GET, REQUEST | DUMP, &[], |body| {
        entries.extend(ConntrackEntry::read(body).filter(|found| is_meant(found) && entries.len() < MAX_DELETIONS).map(|found| found.name));
    })?;
    Ok(delete(netfilter, &entries))
}

/// An entry that has expired in the meantime is not an error.
fn delete(netfilter: &Netfilter, names: &[Vec<u8>]) -> usize {
    names.iter().filter(|name| netfilter.exchange(DELETE, REQUEST | ACK, name, |_| {}).is_ok()).count()
}

/// Returns whether one full dump of the table is cheaper than `looks` filtered dumps. Each filtered
/// dump also scans the whole table, which takes about 10 ms of CPU time for 262,144 empty buckets.
fn is_full_dump_cheaper(netfilter: &Netfilter, looks: usize) -> Result<bool, NetworkError> {
    if looks < 2 {
        return Ok(false);
    }
    let mut entries = None;
    netfilter.exchange(GET_STATISTICS, REQUEST | ACK, &[], |body| entries = number(body, ENTRIES))?;
    let entries = entries.map_or(usize::MAX, |entries| usize::try_from(entries).unwrap_or(usize::MAX));
    Ok(entries <= (looks - 1).saturating_mul(ENTRIES_PER_TABLE_SCAN))
}

/// Builds a dump filter for entries whose original or reply tuple, as selected by `side`, has this
/// source address.
fn filter(address: Ipv4Addr, side: u16) -> Vec<u8> {
    let flags = attribute(side, &FILTER_SOURCE.to_ne_bytes());
    let tuple = nested(side, &[nested(TUPLE_IP, &[attribute(IP_SRC, &address.octets())])]);
    [nested(FILTER, &[flags]), tuple].concat()
}

/// The parsed fields of a conntrack entry.
#[derive(Debug, PartialEq, Eq)]
struct ConntrackEntry {
    source: Ipv4Addr,
    destination: Ipv4Addr,
    /// The source address of the reply tuple.
    answers: Ipv4Addr,
    protocol: u8,
    /// The original destination port, or 0 if the protocol has none.
    port: u16,
    /// Whether the source or the destination address is translated.
    is_translated: bool,
    /// Whether this is a closed TCP connection. Such an entry is left to expire, because deleting
    /// it could break a new connection: if the client reconnects from the same port, the kernel
    /// replaces the entry. The new entry often reuses the old entry's memory and therefore has the
    /// same ID, so our delete request would match it.
    has_ended: bool,
    /// The attributes that identify the entry in a delete request.
    name: Vec<u8>,
}

impl ConntrackEntry {
    fn read(body: &[u8]) -> Option<Self> {
        let (orig, reply) = (find(body, TUPLE_ORIG)?, find(body, TUPLE_REPLY)?);
        let address = |tuple, side| Some(Ipv4Addr::from(<[u8; 4]>::try_from(find(find(tuple, TUPLE_IP)?, side)?).ok()?));
        let protocol = *find(find(orig, TUPLE_PROTO)?, PROTO_NUM)?.first()?;
        let info = find(body, PROTOCOL_INFO).and_then(|info| find(find(info, TCP_INFO)?, TCP_STATE));
        let has_ended = info.and_then(<[u8]>::first).is_some_and(|state| CLOSED_TCP_STATES.contains(state));
        let mut name = attribute(TUPLE_ORIG | 0x8000, orig);
        name.extend([ID, ZONE].into_iter().filter_map(|kind| Some(attribute(kind, find(body, kind)?))).flatten());
        let (source, destination, answers) = (address(orig, IP_SRC)?, address(orig, IP_DST)?, address(reply, IP_SRC)?);
        let port = find(find(orig, TUPLE_PROTO)?, PROTO_DST_PORT).and_then(|port| port.try_into().ok()).map_or(0, u16::from_be_bytes);
        let is_translated = destination != answers || Some(source) != address(reply, IP_DST);
        Some(Self { source, destination, answers, protocol, port, is_translated, has_ended, name })
    }

    fn matches(&self, addresses: &BTreeSet<Ipv4Addr>, which: FlushScope) -> bool {
        let answered = addresses.contains(&self.answers);
        match which {
            FlushScope::Active => !self.has_ended && (answered || addresses.contains(&self.source)),
            FlushScope::DnatUdp => answered && self.protocol == UDP && self.destination != self.answers,
            FlushScope::Udp => answered && self.protocol == UDP,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the kernel's message for a connection that was translated to a container.
    fn entry_message(state: Option<u8>) -> Vec<u8> {
        let tuple = |kind, from: [u8; 4], to: [u8; 4], protocol| {
            let address = nested(TUPLE_IP, &[attribute(IP_SRC, &from), attribute(IP_DST, &to)]);
            nested(kind, &[address, nested(TUPLE_PROTO, &[attribute(PROTO_NUM, &[protocol])])])
        };
        let protocol = if state.is_some() { 6 } else { UDP };
        let (client, host, container) = ([192, 0, 2, 9], [192, 0, 2, 1], [10, 196, 1, 3]);
        let state = state.map(|state| nested(PROTOCOL_INFO, &[nested(TCP_INFO, &[attribute(TCP_STATE, &[state])])]));
        let tuples = [tuple(TUPLE_ORIG, client, host, protocol), tuple(TUPLE_REPLY, container, client, protocol)];
        [tuples.concat(), state.unwrap_or_default(), attribute(ID, &[1, 2, 3, 4])].concat()
    }

    fn is_meant(state: Option<u8>, which: FlushScope) -> bool {
        ConntrackEntry::read(&entry_message(state)).unwrap().matches(&BTreeSet::from([Ipv4Addr::new(10, 196, 1, 3)]), which)
    }

    #[test]
    fn active_connections_are_deleted_and_closed_ones_are_kept() {
        // SYN_SENT to LAST_ACK, then TIME_WAIT and CLOSE.
        assert!((1..=6).all(|state| is_meant(Some(state), FlushScope::Active)));
        assert!((7..=8).all(|state| !is_meant(Some(state), FlushScope::Active)));
        assert!(is_meant(None, FlushScope::Active));
    }

    #[test]
    fn only_udp_flows_match_the_dnat_scope() {
        assert!(is_meant(None, FlushScope::DnatUdp) && !is_meant(Some(3), FlushScope::DnatUdp));
    }
}
