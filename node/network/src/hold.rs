//! Makes new connections to some ports of this host wait, while the ports pass from one owner to another.
//!
//! A separate table sends the first packets to a queue in the kernel, from which they continue as soon as the
//! hold ends. Without that queue, as after the death of the daemon, they are dropped, and clients repeat them
//! with growing delays. The ports are elements with a timeout, so the kernel ends a forgotten hold itself.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_types::Protocol;

use crate::dns::RESOLVER;
use crate::naming::{TABLE_PREFIX, hash};
use crate::netfilter::Netfilter;
use crate::netfilter::message::{self, APPEND, CREATE, NFTABLES, REQUEST, attribute, nested, put_number, put_text};
use crate::{NetworkError, conntrack, nft};

/// `NFQNL_MSG_CONFIG`, `NFQNL_MSG_VERDICT_BATCH` and `NFT_MSG_NEWRULE`.
const CONFIGURE_QUEUE: u16 = (3 << 8) | 2;
const VERDICT_BATCH: u16 = (3 << 8) | 3;
const NEW_RULE: u16 = (NFTABLES << 8) | 6;
/// The number of packets that can wait. Further ones are dropped.
const QUEUE_PACKETS: u32 = 32_768;
/// The kernel tells the socket about each packet, and drops one for which the socket has no room.
const SOCKET_BYTES: usize = 32 << 20;

/// Host port numbers with their protocols.
pub type Ports = BTreeSet<(u16, Protocol)>;

/// The hold of one owner. Dropping it leaves the ports held until their timeout.
#[derive(Debug)]
pub struct PortHold {
    table: String,
    ports: Ports,
    queue: Option<Netfilter>,
}

impl PortHold {
    /// Describes a hold without starting it. A later daemon finds it by the same tag and name.
    #[must_use]
    pub fn new(tag: &str, name: &str, ports: Ports) -> Self {
        Self { table: format!("{TABLE_PREFIX}{tag}_hold_{:08x}", hash(name)), ports, queue: None }
    }

    /// Starts the hold, or extends it, so that it ends after `timeout`.
    ///
    /// # Errors
    /// The rules cannot be written.
    pub async fn extend(&mut self, timeout: Duration) -> Result<(), NetworkError> {
        let elements = self.ports.iter().map(|(port, protocol)| format!("{} . {port} timeout {}s", protocol.as_str(), timeout.as_secs()));
        let renewal =
            format!("flush set inet {0} held\nadd element inet {0} held {{ {1} }}\n", self.table, Vec::from_iter(elements).join(", "));
        if self.queue.is_some() && nft::apply(&renewal).await.is_ok() {
            return Ok(());
        }
        self.queue = None;
        nft::apply(&(self.removal() + &self.document() + &renewal)).await?;
        self.queue = self.open_queue().await.inspect_err(|error| tracing::warn!(%error, "held clients must repeat their packets")).ok();
        Ok(())
    }

    /// Ends the hold, and lets the waiting packets continue.
    ///
    /// # Errors
    /// The rules cannot be removed.
    pub async fn release(mut self) -> Result<(), NetworkError> {
        // A flow of datagrams would keep the translation to its former container.
        let udp: BTreeSet<u16> = self.ports.iter().filter(|(_, protocol)| *protocol == Protocol::Udp).map(|(port, _)| *port).collect();
        if !udp.is_empty() {
            let _ = cluster_async::spawn_blocking(move || conntrack::flush_udp(&Netfilter::open()?, &udp)).await;
        }
        // Removing the table first would discard the queue.
        if let Some(queue) = self.queue.take()
            && nft::apply(&format!("flush set inet {} held\n", self.table)).await.is_ok()
        {
            let accept_all = attribute(2, &[1_u32.to_be_bytes(), i32::MAX.to_be_bytes()].concat());
            // This fails if no packet waits.
            let _ = queue.commit(&message::for_queue(VERDICT_BATCH, self.queue_number(), &accept_all));
        }
        nft::apply(&self.removal()).await
    }

    fn removal(&self) -> String {
        format!("table inet {0}\ndelete table inet {0}\n", self.table)
    }

    /// The chains run before connection tracking, so a packet that continues is translated by the rules of that time.
    fn document(&self) -> String {
        let mut text = format!("table inet {} {{\n  set held {{ type inet_proto . inet_service; flags timeout; }}\n", self.table);
        text.push_str("  chain park { }\n  chain discard { drop; }\n");
        for (chain, priority) in [("park", -320), ("discard", -310)] {
            for hook in ["prerouting", "output"] {
                text.push_str(&format!(
                    "  chain {chain}_{hook} {{\n    type filter hook {hook} priority {priority};\n    tcp flags & (syn | ack) != syn accept\n    \
                     ip daddr {RESOLVER} accept\n    ip daddr 127.0.0.0/8 ip daddr != 127.0.0.1 accept\n    \
                     meta l4proto . th dport @held fib daddr type local goto {chain}\n  }}\n"
                ));
            }
        }
        text + "}\n"
    }

    fn queue_number(&self) -> u16 {
        let [.., high, low] = hash(&self.table).to_be_bytes();
        u16::from_be_bytes([high | 0x80, low])
    }

    /// Binds the queue, and only then sends packets to its number, which another program may have.
    async fn open_queue(&self) -> Result<Netfilter, NetworkError> {
        let (queue, number) = (Netfilter::open()?, self.queue_number());
        queue.set_receive_buffer(SOCKET_BYTES);
        // The command `BIND`, the copy mode `META`, and the length of the queue.
        let settings = [attribute(1, &[1, 0, 0, 0]), attribute(2, &[0, 0, 0, 0, 1]), put_number(3, QUEUE_PACKETS)];
        queue.commit(&message::for_queue(CONFIGURE_QUEUE, number, &settings.concat()))?;
        if nft::apply(&format!("add rule inet {} park queue num {number} bypass\n", self.table)).await.is_err() {
            // Some kernels have only the target of iptables. Its settings are the number, one queue, and `bypass`.
            let settings = [number, 1, 1, 0].map(u16::to_ne_bytes).concat();
            let target =
                nested(1, &[put_text(1, "target"), nested(2, &[put_text(1, "NFQUEUE"), put_number(2, 3), attribute(3, &settings)])]);
            let rule = [put_text(1, &self.table), put_text(2, "park"), nested(4, &[target])].concat();
            queue.commit(&message::batch_of(&message::for_inet(NEW_RULE, REQUEST | CREATE | APPEND, &rule)))?;
        }
        Ok(queue)
    }
}

/// Returns the number of open TCP connections to some ports of this host. Blocks while it reads the conntrack table.
///
/// # Errors
/// That table cannot be read.
pub fn open_connections(ports: &Ports) -> Result<usize, NetworkError> {
    let own = nix::ifaddrs::getifaddrs().map_err(NetworkError::kernel("listing the host's addresses"))?;
    let own = own.filter_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip())).collect();
    let tcp = ports.iter().filter(|(_, protocol)| *protocol == Protocol::Tcp).map(|(port, _)| *port).collect();
    conntrack::count_open(&Netfilter::open()?, &own, &tcp)
}
