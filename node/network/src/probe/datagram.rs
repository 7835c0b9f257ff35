//! Pure functions that encode probes and recognize them among all packets that a raw socket
//! receives.

use super::{Nonce, ProbePath};
use crate::naming::PROBE_MAGIC;

/// The size of the IP and UDP headers.
const HEADER_BYTES: usize = 28;
/// The payload size of a small probe.
const SMALL_PAYLOAD_BYTES: usize = 64;
/// The maximum UDP payload size.
const MAX_PAYLOAD_BYTES: usize = 65_507;

/// The two kinds of probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeSize {
    Small,
    Full,
}

impl ProbeSize {
    fn as_byte(self) -> u8 {
        match self {
            Self::Small => b's',
            Self::Full => b'f',
        }
    }
}

/// Builds the payload of a probe. A full-size probe fills a packet of `mtu` bytes.
pub(super) fn payload(size: ProbeSize, nonce: &Nonce, mtu: u32) -> Vec<u8> {
    let mut payload = [PROBE_MAGIC.as_slice(), nonce, &[size.as_byte()]].concat();
    let length = match size {
        ProbeSize::Small => SMALL_PAYLOAD_BYTES,
        ProbeSize::Full => usize::try_from(mtu).unwrap_or(MAX_PAYLOAD_BYTES).saturating_sub(HEADER_BYTES).min(MAX_PAYLOAD_BYTES),
    };
    payload.resize(length.max(payload.len()), 0);
    payload
}

/// Returns the kind of probe that an IP packet contains, or `None` if it is not a probe of this
/// exchange.
pub(super) fn parse(packet: &[u8], way: &ProbePath) -> Option<ProbeSize> {
    /// The IP protocol number of UDP.
    const UDP: u8 = 17;
    let first = *packet.first()?;
    if first >> 4 != 4 || *packet.get(9)? != UDP || packet.get(12..16)? != way.peer.octets() || packet.get(16..20)? != way.own.octets() {
        return None;
    }
    let datagram = packet.get(usize::from(first & 0xf) * 4..)?;
    let (header, payload) = datagram.split_at_checked(8)?;
    if header.get(2..4)? != way.port.to_be_bytes() {
        return None;
    }
    let rest = payload.strip_prefix(PROBE_MAGIC.as_slice())?.strip_prefix(way.nonce.as_slice())?;
    [ProbeSize::Small, ProbeSize::Full].into_iter().find(|size| rest.first() == Some(&size.as_byte()))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;

    use super::*;

    /// Builds a packet as the local host of `way` would receive it.
    fn packet(way: &ProbePath, options: usize, payload: &[u8]) -> Vec<u8> {
        let words = 5 + options;
        let mut packet = vec![0; words * 4];
        packet[0] = 0x40 | u8::try_from(words).unwrap();
        packet[9] = 17;
        packet[12..16].copy_from_slice(&way.peer.octets());
        packet[16..20].copy_from_slice(&way.own.octets());
        packet.extend([0x80, 0x01]);
        packet.extend(way.port.to_be_bytes());
        packet.extend([0; 4]);
        packet.extend(payload);
        packet
    }

    fn way() -> impl Strategy<Value = ProbePath> {
        (any::<Ipv4Addr>(), any::<Ipv4Addr>(), any::<u16>(), any::<Nonce>()).prop_map(|(own, peer, port, nonce)| ProbePath {
            own,
            peer,
            port,
            nonce,
        })
    }

    proptest! {
        #[test]
        fn a_probe_round_trips_and_a_full_size_probe_fills_the_mtu(way in way(), mtu in 576u32..9001, options in 0usize..11) {
            for size in [ProbeSize::Small, ProbeSize::Full] {
                prop_assert_eq!(parse(&packet(&way, options, &payload(size, &way.nonce, mtu)), &way), Some(size));
            }
            prop_assert_eq!(packet(&way, 0, &payload(ProbeSize::Full, &way.nonce, mtu)).len(), mtu as usize);
            prop_assert!(payload(ProbeSize::Small, &way.nonce, mtu).len() < 500);
        }

        #[test]
        fn a_probe_for_another_path_is_ignored(way in way(), other in way()) {
            let sent = packet(&way, 0, &payload(ProbeSize::Small, &way.nonce, 1500));
            for wrong in [
                ProbePath { own: other.own, ..way },
                ProbePath { peer: other.peer, ..way },
                ProbePath { port: other.port, ..way },
                ProbePath { nonce: other.nonce, ..way },
            ] {
                prop_assert_eq!(parse(&sent, &wrong).is_some(), wrong == way);
            }
        }

        #[test]
        fn parsing_arbitrary_bytes_never_panics(way in way(), bytes in proptest::collection::vec(any::<u8>(), 0..80), cut in 0usize..90) {
            let _ = parse(&bytes, &way);
            let sent = packet(&way, 0, &payload(ProbeSize::Small, &way.nonce, 1500));
            let cut = cut.min(sent.len());
            prop_assert_eq!(parse(&sent[..cut], &way).is_some(), cut >= 28 + 25);
        }
    }

    #[test]
    fn the_full_probe_size_is_clamped() {
        assert_eq!(payload(ProbeSize::Full, &[0; 16], 65_536).len(), 65_507);
        assert_eq!(payload(ProbeSize::Full, &[0; 16], 0).len(), 25);
    }
}
