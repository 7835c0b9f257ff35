//! Finds the ports on which a container listens. The managers use them in place of a health check to decide
//! when a new task can take over from an old one, and to report a target port that is closed. The agent uses
//! them to probe a new replica early.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use cluster_types::Protocol;
use cluster_types::activity::{Activity, Listeners};

use super::Shared;
use super::container::Container;

/// The first and the longest interval between two checks. Each interval is a quarter longer than the last.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(60));
/// When open ports are checked once more. A server that has died in a running container is then found before
/// the end of its probation.
const CONFIRMATION_DELAY: Duration = Duration::from_millis(4_500);
/// The shortest and the longest interval between two counts of the ports. Between them, it is a
/// fiftieth of the container's age.
const COUNT_INTERVALS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(5));
/// How often the socket table is read anyway, because one socket may have closed as another opened.
const FULL_READ_ROUNDS: u64 = 16;
/// How long the listeners are reused while the numbers of sockets stay the same.
const MAX_CACHE_AGE: Duration = Duration::from_secs(30);
/// The state of a listening TCP socket, and that of a UDP socket without a peer.
const LISTEN: &str = "0A";
const UNCONNECTED: &str = "07";
/// The address of the DNS server that the daemon provides inside a container.
const EMBEDDED_DNS: &str = "0B00007F";

/// The numbers of TCP and UDP sockets, for IPv4 and for IPv6.
type SocketCounts = [Vec<u32>; 2];

/// The last listeners that were read. Reading a socket table takes milliseconds, which an idle host should not spend.
#[derive(Default)]
pub(super) struct ListenerCache(tokio::sync::Mutex<Option<(Instant, SocketCounts, Listeners)>>);

/// Returns whether a running container sleeps, and its listeners.
pub(super) async fn activity(container: &Container) -> Option<Activity> {
    let pid = container.observed().container.pid?;
    let (counts, mut cache) = (socket_counts(pid), container.listeners.0.lock().await);
    if cache.as_ref().is_none_or(|(at, before, _)| *before != counts || at.elapsed() > MAX_CACHE_AGE) {
        *cache = read_listeners(pid, &[Protocol::Tcp, Protocol::Udp]).await.map(|listeners| (Instant::now(), counts, listeners));
    }
    Some(Activity { is_asleep: container.sleep.is_asleep(), listeners: cache.as_ref().map(|(.., listeners)| listeners.clone()) })
}

/// Watches a running container until it has listened on all of its traffic ports twice in a row, or exits.
pub(super) fn watch(shared: &Arc<Shared>, container: &Arc<Container>) {
    let Some(options) = container.record.config.spec.container.compose.as_ref().filter(|it| !it.traffic_ports.is_empty()) else { return };
    let (ports, shared, container) = (options.traffic_ports.clone(), Arc::downgrade(shared), Arc::downgrade(container));
    cluster_async::spawn(async move {
        let (mut interval, mut was_open) = (INTERVALS.0, false);
        while let Some(pid) = container.upgrade().and_then(|container| container.observed().container.pid) {
            let open = &open_ports(pid).await & &ports;
            if let Some((shared, container)) = shared.upgrade().zip(container.upgrade())
                && container.set_listening(&open)
            {
                shared.notify(container.record.config.task);
            }
            if std::mem::replace(&mut was_open, open == ports) && was_open {
                return;
            }
            tokio::time::sleep(if was_open { CONFIRMATION_DELAY } else { interval }).await;
            interval = (interval + interval / 4).min(INTERVALS.1);
        }
    });
}

/// Reports the number of a container's open ports until its checks pass, unless it must wait for its start interval.
pub(super) fn count_ports(shared: &Arc<Shared>, container: &Arc<Container>) {
    let config = &container.record.config;
    let probes_early =
        config.counts_ports || config.standalone.is_none() && container.record.checks.start_when_listening(&config.spec.container);
    if !probes_early || container.record.netns.is_none() {
        return;
    }
    // A container that a restarted daemon adopts is not new, and needs no frequent counts.
    let initial_age = (UNIX_EPOCH + Duration::from_millis(container.observed().at.0)).elapsed().unwrap_or_default();
    let (shared, container, start) = (Arc::downgrade(shared), Arc::clone(container), Instant::now());
    cluster_async::spawn(async move {
        let mut sockets = SocketCounts::default();
        for round in 0_u64.. {
            tokio::time::sleep(((initial_age + start.elapsed()) / 50).clamp(COUNT_INTERVALS.0, COUNT_INTERVALS.1)).await;
            let pid = container.observed().container.pid.filter(|_| !super::sleep::is_ready(&container));
            let Some((shared, pid)) = shared.upgrade().zip(pid) else { return };
            // Reading a socket table takes milliseconds, so most rounds skip it unless the counts have changed.
            if std::mem::replace(&mut sockets, socket_counts(pid)) == sockets && round % FULL_READ_ROUNDS != 0 {
                continue;
            }
            if container.set_open_ports(open_ports(pid).await.len()) {
                shared.notify(container.record.config.task);
            }
        }
    });
}

fn socket_counts(pid: u32) -> SocketCounts {
    ["sockstat", "sockstat6"].map(|file| {
        let text = std::fs::read_to_string(format!("/proc/{pid}/net/{file}")).unwrap_or_default();
        let lines = text.lines().filter(|line| line.starts_with("TCP") || line.starts_with("UDP"));
        lines.filter_map(|line| line.split_whitespace().nth(2)?.parse().ok()).collect()
    })
}

async fn open_ports(pid: u32) -> BTreeSet<u16> {
    read_listeners(pid, &[Protocol::Tcp]).await.unwrap_or_default().open.into_iter().map(|(port, _)| port).collect()
}

/// Returns `None` if the process has exited. A host without IPv6 has no tables for it.
async fn read_listeners(pid: u32, protocols: &'static [Protocol]) -> Option<Listeners> {
    let read = move || {
        let mut listeners = Listeners::default();
        for protocol in protocols {
            let open = |version| File::open(format!("/proc/{pid}/net/{}{version}", protocol.as_str())).ok();
            for table in [Some(open("")?), open("6")].into_iter().flatten() {
                add_listeners(&mut listeners, *protocol, BufReader::new(table));
            }
        }
        Some(listeners)
    };
    cluster_async::spawn_blocking(read).await.ok()?
}

/// The kernel lists listening TCP sockets first, so the connections after them are not read.
fn add_listeners(listeners: &mut Listeners, protocol: Protocol, table: impl BufRead) {
    let wanted = if protocol == Protocol::Tcp { LISTEN } else { UNCONNECTED };
    let is_listener = |row: &String| row.split_whitespace().nth(3) == Some(wanted);
    let rows = table.lines().skip(1).map_while(Result::ok).take_while(|row| protocol == Protocol::Udp || is_listener(row));
    for row in rows.filter(is_listener) {
        let local = row.split_whitespace().nth(1).and_then(|local| local.split_once(':')).filter(|(address, _)| *address != EMBEDDED_DNS);
        let Some((address, port)) = local else { continue };
        let ports = if is_loopback(address) { &mut listeners.loopback } else { &mut listeners.open };
        ports.extend(u16::from_str_radix(port, 16).map(|port| (port, protocol)));
    }
}

/// Returns whether an address in a socket table is a loopback address.
pub(super) fn is_loopback(address: &str) -> bool {
    // Each 32-bit word of an address is in little-endian order.
    address.ends_with("7F") || address == "00000000000000000000000001000000"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_are_told_apart_from_connections_and_loopback_listeners() {
        let tcp = "sl local rem st\n0: 00000000:0050 00000000:0000 0A\n1: 0100007F:0051 00000000:0000 0A\n2: 0500540A:1F90 00000000:0000 0A\n\
                   3: 0B00007F:0035 00000000:0000 0A\n4: 0000000000000000FFFF00000100007F:0053 0:0000 0A\n5: 0500540A:0052 0600540A:9999 01\n";
        let udp = "sl local rem st\n7: 0500540A:9000 0600540A:0035 01\n9: 00000000:0202 00000000:0000 07\n";
        let mut listeners = Listeners::default();
        add_listeners(&mut listeners, Protocol::Tcp, tcp.as_bytes());
        add_listeners(&mut listeners, Protocol::Udp, udp.as_bytes());
        assert_eq!(listeners.open, [(80, Protocol::Tcp), (514, Protocol::Udp), (8080, Protocol::Tcp)].into());
        assert_eq!(listeners.loopback, [(81, Protocol::Tcp), (83, Protocol::Tcp)].into());
    }
}
