//! The TUN interface of a device in user space. It replaces that of `gotatun`, which depends on a
//! crate whose license this project does not allow.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

use gotatun::packet::{Ip, Packet, PacketBufPool};
use gotatun::tun::{IpRecv, IpSend, MtuWatcher};
use nix::libc;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;

/// The kernel's `struct ifreq`: an interface name and a value that depends on the request.
#[repr(C, align(8))]
#[derive(Default)]
struct InterfaceRequest {
    name: [u8; libc::IFNAMSIZ],
    value: [u8; 24],
}

/// An open TUN interface.
#[derive(Clone)]
pub(super) struct Tun {
    name: Arc<str>,
    file: Arc<AsyncFd<File>>,
    mtu: watch::Sender<u16>,
}

impl Tun {
    pub(super) fn create(name: &str) -> io::Result<Self> {
        let file = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun")?;
        let flags = i16::try_from(libc::IFF_TUN | libc::IFF_NO_PI).map_err(io::Error::other)?;
        request(&file, libc::TUNSETIFF, name, &flags.to_ne_bytes())?;
        // SAFETY: A `File` stays open and refers to the same file as long as the `AsyncFd` owns it.
        #[expect(unsafe_code, reason = "tokio requires the descriptor to stay valid, which `File` guarantees")]
        let file = unsafe { AsyncFd::register_with_interest(file, Interest::READABLE | Interest::ERROR) }?;
        Ok(Self { name: name.into(), file: Arc::new(file), mtu: watch::Sender::new(super::MAX_MTU) })
    }

    /// Waits until the interface is deleted.
    pub(super) async fn wait_for_removal(&self) {
        let _ = self.file.ready(Interest::ERROR).await;
    }

    /// Reads the interface's MTU, beyond which packets must not be padded.
    pub(super) fn refresh_mtu(&self) -> io::Result<()> {
        let [a, b, c, d, ..] = request(&UnixDatagram::unbound()?, libc::SIOCGIFMTU, &self.name, &[])?;
        self.mtu.send_replace(u16::try_from(i32::from_ne_bytes([a, b, c, d])).unwrap_or(u16::MAX));
        Ok(())
    }
}

/// Makes an `ioctl` call whose argument is a `struct ifreq`, and returns the resulting value.
#[expect(unsafe_code, reason = "no safe wrapper for these calls is available")]
fn request(file: &impl AsFd, code: libc::Ioctl, name: &str, value: &[u8]) -> io::Result<[u8; 24]> {
    let mut argument = InterfaceRequest::default();
    (&mut argument.name[..libc::IFNAMSIZ - 1]).write_all(name.as_bytes())?;
    (&mut argument.value[..]).write_all(value)?;
    // SAFETY: Both requests of this module access only a `struct ifreq`, and `argument` has its layout.
    nix::errno::Errno::result(unsafe { libc::ioctl(file.as_fd().as_raw_fd(), code, &raw mut argument) })?;
    Ok(argument.value)
}

impl IpSend for Tun {
    async fn send(&mut self, packet: Packet<Ip>) -> io::Result<()> {
        // An interface that is down rejects the packet, which must not end the process.
        let _ = self.file.get_ref().write(&packet.into_bytes());
        Ok(())
    }
}

impl IpRecv for Tun {
    async fn recv<'a>(&'a mut self, pool: &mut PacketBufPool) -> io::Result<impl Iterator<Item = Packet<Ip>> + 'a> {
        let mut packet = pool.get();
        let length = self.file.async_io(Interest::READABLE, |mut file| file.read(&mut packet)).await?;
        packet.truncate(length);
        Ok(packet.try_into_ip().into_iter())
    }

    fn mtu(&self) -> MtuWatcher {
        self.mtu.subscribe().into()
    }
}
