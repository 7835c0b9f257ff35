//! Configures the kernel's WireGuard over generic netlink.

use std::fmt::Debug;
use std::io;
use std::net::Ipv4Addr;
use std::sync::OnceLock;

use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_generic::{GenlFamily, GenlHeader, GenlMessage};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute as Attribute, WireguardCmd, WireguardMessage,
    WireguardPeer, WireguardPeerAttribute as PeerAttribute, WireguardPeerFlags,
};
use rtnetlink::packet_core::{Emitable, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload, ParseableParametrized};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_GENERIC;
use rustix::io::Errno;
use tokio::task::spawn_blocking;

use crate::{KEEPALIVE_SECONDS, Key, PeerChange, PeerStatus, Status};

/// The number of peers in one request, which keeps their attribute far below its limit of 64 KiB.
const PEERS_PER_REQUEST: usize = 100;

/// Returns whether the kernel has WireGuard. The result is cached, because each failed lookup runs
/// `modprobe`.
pub(crate) fn is_available() -> bool {
    static IS_AVAILABLE: OnceLock<bool> = OnceLock::new();
    *IS_AVAILABLE.get_or_init(|| family().is_ok())
}

pub(crate) async fn create(links: &rtnetlink::Handle, name: &str, private: Key, port: u16) -> io::Result<()> {
    links.link().add(rtnetlink::LinkWireguard::new(name).build()).execute().await.map_err(io::Error::other)?;
    let attributes = vec![Attribute::IfName(name.to_owned()), Attribute::PrivateKey(private), Attribute::ListenPort(port)];
    spawn_blocking(move || set(attributes)).await?
}

pub(crate) async fn update(name: String, changes: Vec<PeerChange>) -> io::Result<Option<Status>> {
    let update = move || {
        for batch in changes.chunks(PEERS_PER_REQUEST) {
            set(vec![Attribute::IfName(name.clone()), Attribute::Peers(batch.iter().map(encode_change).collect())])?;
        }
        request(family()?, NLM_F_DUMP, WireguardMessage { cmd: WireguardCmd::GetDevice, attributes: vec![Attribute::IfName(name)] })
    };
    match spawn_blocking(update).await? {
        // The second error means that the interface is of another kind.
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NODEV | Errno::OPNOTSUPP)) => Ok(None),
        parts => Ok(Some(decode_status(parts?))),
    }
}

fn set(attributes: Vec<Attribute>) -> io::Result<()> {
    request(family()?, NLM_F_ACK, WireguardMessage { cmd: WireguardCmd::SetDevice, attributes }).map(drop)
}

fn encode_change(change: &PeerChange) -> WireguardPeer {
    let subnet = |(address, prefix): &(Ipv4Addr, u8)| {
        use WireguardAllowedIpAttr::{Cidr, Family, IpAddr};
        WireguardAllowedIp(vec![Family(WireguardAddressFamily::Ipv4), IpAddr((*address).into()), Cidr(*prefix)])
    };
    WireguardPeer(match change {
        PeerChange::Remove(key) => vec![PeerAttribute::PublicKey(*key), PeerAttribute::Flags(WireguardPeerFlags::RemoveMe)],
        PeerChange::Put { key, endpoint, allowed } => {
            let attributes = [
                PeerAttribute::PublicKey(*key),
                PeerAttribute::Flags(WireguardPeerFlags::ReplaceAllowedIps),
                PeerAttribute::AllowedIps(allowed.iter().map(subnet).collect()),
                PeerAttribute::PersistentKeepalive(KEEPALIVE_SECONDS),
            ];
            attributes.into_iter().chain(endpoint.map(PeerAttribute::Endpoint)).collect()
        }
    })
}

fn decode_status(parts: Vec<WireguardMessage>) -> Status {
    let mut status = Status::default();
    for attribute in parts.into_iter().flat_map(|part| part.attributes) {
        match attribute {
            Attribute::PublicKey(key) => status.key = key,
            Attribute::ListenPort(port) => status.port = port,
            Attribute::Peers(peers) => status.peers.extend(peers.into_iter().map(decode_peer)),
            _ => {}
        }
    }
    // A peer that does not fit in one part is continued in the next, with only its key and subnets.
    status.peers.dedup_by_key(|peer| peer.key);
    status
}

fn decode_peer(peer: WireguardPeer) -> PeerStatus {
    peer.0.into_iter().fold(PeerStatus::default(), |status, attribute| match attribute {
        PeerAttribute::PublicKey(key) => PeerStatus { key, ..status },
        PeerAttribute::Endpoint(endpoint) => PeerStatus { endpoint: Some(endpoint), ..status },
        PeerAttribute::RxBytes(received) => PeerStatus { received, ..status },
        PeerAttribute::TxBytes(sent) => PeerStatus { sent, ..status },
        _ => status,
    })
}

/// Looks up the ID of WireGuard's netlink family, which changes when the module is loaded again.
fn family() -> io::Result<u16> {
    let lookup =
        GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas: vec![GenlCtrlAttrs::FamilyName(WireguardMessage::family_name().to_owned())] };
    let mut attributes = request(lookup.family_id(), NLM_F_ACK, lookup)?.into_iter().flat_map(|response| response.nlas);
    let id = attributes.find_map(|attribute| if let GenlCtrlAttrs::FamilyId(id) = attribute { Some(id) } else { None });
    id.ok_or_else(|| io::ErrorKind::Unsupported.into())
}

/// Sends a request, and collects the responses up to the acknowledgment or the end of the dump.
fn request<F>(family: u16, flags: u16, payload: F) -> io::Result<Vec<F>>
where
    F: GenlFamily + Emitable + ParseableParametrized<[u8], GenlHeader> + Debug,
{
    let mut inner = GenlMessage::from_payload(payload);
    inner.set_resolved_family_id(family);
    let mut message = NetlinkMessage::from(inner);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    let socket = Socket::new(NETLINK_GENERIC)?;
    socket.send(&bytes, 0)?;
    let mut responses = Vec::new();
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while !rest.is_empty() {
            // The parser's error is not passed on, because it may quote the private key.
            let response = NetlinkMessage::<GenlMessage<F>>::deserialize(rest).map_err(|_| io::Error::other("invalid netlink response"))?;
            rest = rest.get((response.header.length as usize).next_multiple_of(4)..).unwrap_or_default();
            match response.payload {
                NetlinkPayload::InnerMessage(inner) => responses.push(inner.payload),
                NetlinkPayload::Error(error) if error.code.is_some() => return Err(error.to_io()),
                NetlinkPayload::Done(done) if done.code < 0 => return Err(io::Error::from_raw_os_error(-done.code)),
                _ => return Ok(responses),
            }
        }
    }
}
