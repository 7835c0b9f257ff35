//! The process behind a device in user space. It gives up its privileges once it has opened the
//! interface and its sockets, and exits when the interface is deleted.

use std::error::Error;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use gotatun::device::{Device, DeviceBuilder, Peer};
use nix::net::if_::if_nametoindex;
use nix::unistd::{Gid, Uid, chdir, setgid, setgroups, setsid, setuid};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};

use super::tun::Tun;
use super::udp::Transport;
use super::{READY, REQUEST_TIMEOUT, Settings, socket_name};
use crate::{KEEPALIVE_SECONDS, PeerChange, PeerStatus, Status, public_key};

/// The user and group ID of the process. It follows that of the HTTP router.
const USER: u32 = 60_751;
/// The process carries the traffic of all containers, so it must not wait behind them for the CPU.
const NICENESS: i32 = -10;
/// How often the process checks its interface while the daemon sends no requests.
const INTERFACE_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How late the kernel may fire the timers. Those of WireGuard count in seconds, but are checked four times a second.
const TIMER_SLACK_NS: u64 = 250_000_000;

type Tunnel = Device<(Transport, Tun, Tun)>;
type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Runs the process.
#[must_use]
pub fn main() -> ExitCode {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(serve());
    let Err(error) = run() else { return ExitCode::SUCCESS };
    let _ = writeln!(std::io::stdout(), "{error}");
    ExitCode::FAILURE
}

async fn serve() -> Result<()> {
    let Settings { name, private, port } = serde_json::from_reader(std::io::stdin())?;
    let (transport, tun) = (Transport::open(port).await?, Tun::create(&name)?);
    let builder = DeviceBuilder::new().with_udp(transport).with_ip(tun.clone());
    let index = if_nametoindex(name.as_str())?;
    let _ = std::fs::remove_file(socket_name(&name));
    let listener = UnixListener::bind(socket_name(&name))?;
    detach()?;
    let mut tunnel = builder.with_listen_port(port).build().await?;
    // A device that is built without peers starts only when its key is set.
    tunnel.set_private_key(private.into()).await?;
    writeln!(std::io::stdout(), "{READY}")?;
    let identity = Status { key: public_key(private), port, peers: Vec::new() };
    while if_nametoindex(name.as_str()) == Ok(index) {
        tun.refresh_mtu()?;
        tokio::select! {
            () = tunnel.wait() => break,
            () = tun.wait_for_removal() => break,
            () = tokio::time::sleep(INTERFACE_CHECK_INTERVAL) => {}
            // The daemon notices a failed request by the missing response.
            accepted = listener.accept() => drop(tokio::time::timeout(REQUEST_TIMEOUT, respond(&tunnel, &identity, accepted?.0)).await),
        }
    }
    Ok(())
}

/// Leaves the daemon's session and drops all privileges.
fn detach() -> nix::Result<()> {
    setsid()?;
    nix::sys::prctl::set_name(c"cluster-tunnel")?;
    chdir("/")?;
    // Some hosts do not allow a higher priority, and the process works without it.
    let _ = rustix::process::setpriority_process(None, NICENESS);
    nix::sys::prctl::set_timerslack(TIMER_SLACK_NS)?;
    setgroups(&[])?;
    setgid(Gid::from_raw(USER))?;
    setuid(Uid::from_raw(USER))?;
    nix::sys::prctl::set_dumpable(false)?;
    nix::sys::prctl::set_no_new_privs()
}

async fn respond(tunnel: &Tunnel, identity: &Status, mut stream: UnixStream) -> Result<()> {
    let mut request = Vec::new();
    stream.read_to_end(&mut request).await?;
    for change in serde_json::from_slice::<Vec<PeerChange>>(&request)? {
        apply(tunnel, change).await?;
    }
    let peers = tunnel.peers().await.into_iter();
    let peers = peers.map(|found| PeerStatus {
        key: found.peer.public_key.to_bytes(),
        endpoint: found.peer.endpoint,
        sent: found.stats.tx_bytes as u64,
        received: found.stats.rx_bytes as u64,
    });
    Ok(stream.write_all(&serde_json::to_vec(&Status { peers: peers.collect(), ..*identity })?).await?)
}

async fn apply(tunnel: &Tunnel, change: PeerChange) -> Result<()> {
    let (key, endpoint, allowed) = match change {
        PeerChange::Remove(key) => return Ok(tunnel.remove_peer(&key.into()).await.map(drop)?),
        PeerChange::Put { key, endpoint, allowed } => (key.into(), endpoint, allowed),
    };
    let mut peer = Peer::new(key);
    (peer.endpoint, peer.keepalive) = (endpoint, Some(KEEPALIVE_SECONDS));
    for (address, prefix) in allowed {
        peer.allowed_ips.push(format!("{address}/{prefix}").parse()?);
    }
    let modified = tunnel.write(async |device| {
        let exists = device.modify_peer(&key, |existing| {
            existing.clear_allowed_ips();
            existing.add_allowed_ips(peer.allowed_ips.clone());
            if endpoint.is_some() {
                existing.set_endpoint(endpoint);
            }
        });
        exists.await || device.add_peer(peer)
    });
    Ok(modified.await.map(drop)?)
}
