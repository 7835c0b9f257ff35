//! Detects when a container starts to listen on a port that receives traffic. The managers use that
//! in place of a health check to decide when a new task can take over from an old one. The agent uses
//! it to probe a new replica of an autoscaled service early.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Shared;
use super::container::Container;

/// The first and the longest interval between two checks. Each interval is a quarter longer than the last.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(60));
/// The shortest and the longest interval between two counts of the ports. Between them, it is a
/// fiftieth of the container's age.
const COUNT_INTERVALS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(5));
/// How often the socket table is read anyway, because one socket may have closed as another opened.
const FULL_READ_ROUNDS: u64 = 16;
/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// Watches a running container until it listens or exits, if it has traffic ports.
pub(super) fn watch(shared: &Arc<Shared>, container: &Arc<Container>) {
    let Some(options) = container.record.config.spec.container.compose.as_ref().filter(|it| !it.traffic_ports.is_empty()) else { return };
    let (ports, shared, container) = (options.traffic_ports.clone(), Arc::downgrade(shared), Arc::downgrade(container));
    cluster_async::spawn(async move {
        let mut interval = INTERVALS.0;
        while let Some(pid) = container.upgrade().and_then(|container| container.observed().container.pid) {
            if !open_ports(pid).await.is_disjoint(&ports) {
                let Some((shared, container)) = shared.upgrade().zip(container.upgrade()) else { return };
                container.set_listening();
                return shared.notify(container.record.config.task);
            }
            tokio::time::sleep(interval).await;
            interval = (interval + interval / 4).min(INTERVALS.1);
        }
    });
}

/// Reports the number of a container's open ports until its checks pass, if its configuration asks for that.
pub(super) fn count_ports(shared: &Arc<Shared>, container: &Arc<Container>) {
    if !container.record.config.counts_ports || container.record.netns.is_none() {
        return;
    }
    let (shared, container, start) = (Arc::downgrade(shared), Arc::clone(container), Instant::now());
    cluster_async::spawn(async move {
        let mut sockets = Default::default();
        for round in 0_u64.. {
            tokio::time::sleep((start.elapsed() / 50).clamp(COUNT_INTERVALS.0, COUNT_INTERVALS.1)).await;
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

/// Returns the numbers of TCP sockets for IPv4 and IPv6 in a process's network namespace.
fn socket_counts(pid: u32) -> [Option<u32>; 2] {
    ["sockstat", "sockstat6"].map(|file| {
        let text = std::fs::read_to_string(format!("/proc/{pid}/net/{file}")).ok()?;
        text.lines().find(|line| line.starts_with("TCP"))?.split_whitespace().nth(2)?.parse().ok()
    })
}

async fn open_ports(pid: u32) -> BTreeSet<u16> {
    let tables = ["tcp", "tcp6"].into_iter().filter_map(move |table| File::open(format!("/proc/{pid}/net/{table}")).ok());
    cluster_async::spawn_blocking(|| tables.flat_map(|table| reachable_ports(BufReader::new(table))).collect()).await.unwrap_or_default()
}

/// Returns the ports of the listening sockets in a socket table, except those on loopback addresses.
/// The kernel lists listening sockets first.
fn reachable_ports(table: impl BufRead) -> impl Iterator<Item = u16> {
    let rows = table.lines().skip(1).map_while(Result::ok).take_while(|row| row.split_whitespace().nth(3) == Some(LISTEN));
    rows.filter_map(|row| {
        let (address, port) = row.split_whitespace().nth(1)?.split_once(':')?;
        u16::from_str_radix(port, 16).ok().filter(|_| !is_loopback(address))
    })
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
    fn only_listening_sockets_that_other_containers_can_reach_count() {
        let table = "sl local rem st\n0: 00000000:0050 00000000:0000 0A\n1: 0100007F:0051 00000000:0000 0A\n\
                     2: 0500540A:1F90 00000000:0000 0A\n3: 0500540A:0052 0600540A:9999 01\n";
        assert_eq!(reachable_ports(table.as_bytes()).collect::<Vec<_>>(), [80, 8080]);
    }
}
