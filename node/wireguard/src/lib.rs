//! WireGuard devices. They are in the kernel if it has WireGuard, and otherwise each one is a process
//! that runs `gotatun` and outlives the daemon. Deleting the interface removes either kind.

mod kernel;
pub mod process;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use gotatun::x25519::{PublicKey, StaticSecret};
use serde::{Deserialize, Serialize};

/// A private or public Curve25519 key.
pub type Key = [u8; 32];

/// The number of bytes that WireGuard adds to a packet over IPv6. It is 20 fewer over IPv4.
pub const OVERHEAD: u16 = 80;
/// The interval of keepalives in seconds. They keep NAT mappings open, even while no daemon runs.
const KEEPALIVE_SECONDS: u16 = 25;

/// Derives a public key.
#[must_use]
pub fn public_key(private: Key) -> Key {
    PublicKey::from(&StaticSecret::from(private)).to_bytes()
}

/// Returns whether the kernel has WireGuard, after loading its module if necessary.
#[must_use]
pub fn is_in_kernel() -> bool {
    kernel::is_available()
}

/// Returns whether this host can create a device of either kind.
#[must_use]
pub fn is_supported() -> bool {
    is_in_kernel() || std::fs::File::options().read(true).write(true).open("/dev/net/tun").is_ok()
}

/// Returns the largest MTU that a device on this host can have.
#[must_use]
pub fn max_mtu() -> u16 {
    if is_in_kernel() { 9000 - OVERHEAD } else { process::MAX_MTU }
}

/// A change to one peer of a device. Running processes of earlier versions must be able to parse it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerChange {
    /// Adds a peer, or updates it without ending its session.
    Put {
        /// The peer's public key.
        key: Key,
        /// Where to send packets. `None` keeps the endpoint, which the device may have learned.
        endpoint: Option<SocketAddr>,
        /// The subnets that belong to the peer, each as an address and a prefix length.
        allowed: Vec<(Ipv4Addr, u8)>,
    },
    /// Removes the peer with this public key and ends its session.
    Remove(Key),
}

/// The state of a device.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Status {
    /// The device's public key.
    pub key: Key,
    /// The device's UDP port.
    pub port: u16,
    /// The peers.
    pub peers: Vec<PeerStatus>,
}

/// The state of a peer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PeerStatus {
    /// The peer's public key.
    pub key: Key,
    /// Where the device sends the peer's packets.
    pub endpoint: Option<SocketAddr>,
    /// The number of bytes sent to the peer.
    pub sent: u64,
    /// The number of bytes received from it. The process of an older version does not report it.
    #[serde(default)]
    pub received: u64,
}

/// A device, which need not exist yet.
#[derive(Debug, Clone)]
pub struct Device {
    name: String,
    dir: PathBuf,
}

impl Device {
    /// Refers to the device with an interface name. `dir` is a private directory for a control socket.
    #[must_use]
    pub fn new(name: String, dir: &Path) -> Self {
        Self { name, dir: dir.to_owned() }
    }

    /// Returns the name of the interface.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates the interface, which is down and has no peers.
    ///
    /// # Errors
    /// Fails if the name or the port is in use, or if the host supports neither kind of device.
    pub async fn create(&self, links: &rtnetlink::Handle, private: Key, port: u16) -> io::Result<()> {
        if is_in_kernel() { kernel::create(links, &self.name, private, port).await } else { process::spawn(self, private, port).await }
    }

    /// Waits until a device whose interface was deleted has released its port.
    pub async fn wait_for_removal(&self) {
        process::wait_for_exit(self).await;
    }

    /// Applies the changes, and returns the resulting state or `None` if the device does not exist.
    ///
    /// # Errors
    /// Fails if the device rejects a change or does not respond.
    pub async fn update(&self, changes: Vec<PeerChange>) -> io::Result<Option<Status>> {
        if is_in_kernel() { kernel::update(self.name.clone(), changes).await } else { process::update(self, &changes).await }
    }
}
