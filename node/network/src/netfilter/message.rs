//! Pure functions that encode and decode netfilter netlink messages.

/// `NLM_F_REQUEST`.
pub(crate) const REQUEST: u16 = 1;
/// `NLM_F_ACK`.
pub(crate) const ACK: u16 = 4;
/// `NLM_F_DUMP`.
pub(crate) const DUMP: u16 = 0x300;
/// `NLM_F_CREATE`.
pub(crate) const CREATE: u16 = 0x400;
/// `NLM_F_APPEND`.
pub(crate) const APPEND: u16 = 0x800;
/// `NFNL_SUBSYS_NFTABLES`, the high byte of all nftables message types.
pub(crate) const NFTABLES: u16 = 10;
/// `NFNL_MSG_BATCH_*`.
const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const NETLINK_HEADER_BYTES: usize = 16;
/// The size of `nfgenmsg` (family, version and resource ID), which precedes the attributes of every
/// netfilter message.
const NFGENMSG_BYTES: usize = 4;
const AF_INET: u8 = 2;
const NFPROTO_INET: u8 = 1;
/// `NLA_F_NESTED`, and the mask that removes the flags from an attribute's type.
const NESTED: u16 = 0x8000;
const TYPE_MASK: u16 = 0x3fff;

/// One message of a response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NetlinkResponse<'a> {
    /// The attributes of a message.
    Body(&'a [u8]),
    /// The end of the response, with an error number or 0.
    End(i32),
}

/// Encodes a complete message for the IPv4 family.
pub(crate) fn request(kind: u16, flags: u16, sequence: u32, body: &[u8]) -> Vec<u8> {
    message(kind, flags, sequence, 0, body)
}

/// Encodes a message about a queue of packets.
pub(crate) fn for_queue(kind: u16, queue: u16, body: &[u8]) -> Vec<u8> {
    message(kind, REQUEST, 0, queue, body)
}

/// Encodes a message about a table of the family `inet`.
pub(crate) fn for_inet(kind: u16, flags: u16, body: &[u8]) -> Vec<u8> {
    let mut bytes = request(kind, flags, 0, body);
    bytes[NETLINK_HEADER_BYTES] = NFPROTO_INET;
    bytes
}

/// Wraps nftables messages in one transaction with sequence number 0.
pub(crate) fn batch_of(messages: &[u8]) -> Vec<u8> {
    let edge = |kind| message(kind, REQUEST, 0, NFTABLES, &[]);
    [&edge(BATCH_BEGIN), messages, &edge(BATCH_END)].concat()
}

fn message(kind: u16, flags: u16, sequence: u32, subsystem: u16, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(NETLINK_HEADER_BYTES + NFGENMSG_BYTES + body.len()).unwrap_or(u32::MAX);
    let mut bytes = Vec::with_capacity(NETLINK_HEADER_BYTES + NFGENMSG_BYTES + body.len());
    bytes.extend(length.to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(flags.to_ne_bytes());
    bytes.extend(sequence.to_ne_bytes());
    bytes.extend([0; 4]);
    bytes.extend([AF_INET, 0]);
    bytes.extend(subsystem.to_be_bytes());
    bytes.extend(body);
    bytes
}

/// Encodes an attribute.
pub(crate) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    let mut bytes = Vec::with_capacity(4 + value.len() + 3);
    bytes.extend(length.to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Encodes a big-endian `u32` attribute.
pub(crate) fn put_number(kind: u16, number: u32) -> Vec<u8> {
    attribute(kind, &number.to_be_bytes())
}

/// Encodes a NUL-terminated string attribute.
pub(crate) fn put_text(kind: u16, text: &str) -> Vec<u8> {
    attribute(kind, &[text.as_bytes(), &[0]].concat())
}

/// Encodes a nested attribute.
pub(crate) fn nested(kind: u16, inner: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &inner.concat())
}

/// Parses the messages of a datagram that have this sequence number.
pub(crate) fn parse_responses(mut bytes: &[u8], sequence: u32) -> Vec<NetlinkResponse<'_>> {
    let mut found = Vec::new();
    while let Some((length, kind, number)) = header(bytes) {
        let Some(message) = bytes.get(NETLINK_HEADER_BYTES..length) else { break };
        if number == sequence {
            match kind {
                ERROR => found.push(NetlinkResponse::End(code(message).saturating_neg())),
                DONE => found.push(NetlinkResponse::End(0)),
                _ => found.extend(message.get(NFGENMSG_BYTES..).map(NetlinkResponse::Body)),
            }
        }
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    found
}

fn header(bytes: &[u8]) -> Option<(usize, u16, u32)> {
    let length = u32::from_ne_bytes(bytes.get(0..4)?.try_into().ok()?);
    let kind = u16::from_ne_bytes(bytes.get(4..6)?.try_into().ok()?);
    let sequence = u32::from_ne_bytes(bytes.get(8..12)?.try_into().ok()?);
    let length = usize::try_from(length).ok()?;
    (length >= NETLINK_HEADER_BYTES).then_some((length, kind, sequence))
}

fn code(message: &[u8]) -> i32 {
    message.get(0..4).and_then(|bytes| bytes.try_into().ok()).map_or(0, i32::from_ne_bytes)
}

/// Returns the value of the first attribute of a type.
pub(crate) fn find(mut bytes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(bytes.get(0..2)?.try_into().ok()?));
        let found = u16::from_ne_bytes(bytes.get(2..4)?.try_into().ok()?) & TYPE_MASK;
        let value = bytes.get(4..length)?;
        if found == kind {
            return Some(value);
        }
        bytes = bytes.get(length.next_multiple_of(4)..)?;
    }
}

/// Returns the value of a big-endian `u32` attribute.
pub(crate) fn number(bytes: &[u8], kind: u16) -> Option<u32> {
    Some(u32::from_be_bytes(find(bytes, kind)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn netlink_attributes_round_trip(values in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..20), 1..6)) {
            let body: Vec<u8> = values.iter().zip(1_u16..).flat_map(|(value, kind)| attribute(kind, value)).collect();
            for (value, kind) in values.iter().zip(1_u16..) {
                prop_assert_eq!(find(&body, kind), Some(value.as_slice()));
            }
            prop_assert_eq!(find(&body, 100), None);
            let message = request(7, REQUEST, 3, &body);
            prop_assert_eq!(parse_responses(&message, 3), vec![NetlinkResponse::Body(body.as_slice())]);
            prop_assert_eq!(parse_responses(&message, 4), vec![]);
        }

        #[test]
        fn any_bytes_are_read_without_a_panic(bytes: Vec<u8>) {
            let _ = (parse_responses(&bytes, 0), find(&bytes, 1));
        }
    }
}
