//! The host's upstream DNS servers from resolv.conf. The file is read again whenever it changes.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RecordType};

use super::forward::{Transport, forward};
use super::{PORT, RESOLVER, ROOT_QUERY};

/// The maximum number of servers, which is the same as in the C library.
const MAX_UPSTREAM_SERVERS: usize = 3;

/// The DNS servers to which external names are forwarded. Clones share the same state.
#[derive(Debug, Clone)]
pub struct Upstreams {
    file: Option<PathBuf>,
    read: Arc<Mutex<UpstreamState>>,
}

#[derive(Debug, Default)]
struct UpstreamState {
    stamp: Option<FileStamp>,
    servers: Vec<SocketAddr>,
    /// Whether the last forwarded query got a response. It stays `None` until the first response
    /// arrives, so that a host that deliberately has no DNS servers is not reported as failing.
    responded: Option<bool>,
}

/// Identifies a version of a file: modification time in seconds and nanoseconds, size and inode.
type FileStamp = (i64, i64, u64, u64);

impl Upstreams {
    /// Uses the servers in the host's `/etc/resolv.conf`.
    #[must_use]
    pub fn of_host() -> Self {
        Self::of_file("/etc/resolv.conf")
    }

    /// Uses the servers in a file in resolv.conf format.
    #[must_use]
    pub fn of_file(path: impl Into<PathBuf>) -> Self {
        Self { file: Some(path.into()), read: Arc::default() }
    }

    /// Uses a fixed list of servers.
    #[must_use]
    pub fn fixed(servers: Vec<SocketAddr>) -> Self {
        Self { file: None, read: Arc::new(Mutex::new(UpstreamState { servers, ..UpstreamState::default() })) }
    }

    /// Returns the current servers in order. While the file is unreadable, the last list is used.
    pub(super) fn current(&self) -> Vec<SocketAddr> {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = &self.file
            && let Some(stamp) = stamp(file)
            && read.stamp != Some(stamp)
            && let Ok(text) = std::fs::read_to_string(file)
        {
            (read.stamp, read.servers) = (Some(stamp), parse(&text));
        }
        read.servers.clone()
    }

    /// Records whether a forwarded query got a response.
    pub(super) fn record(&self, responded: bool) {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        if responded || read.responded.is_some() {
            read.responded = Some(responded);
        }
    }

    /// Returns whether the servers still respond, or `None` if they never have. If a container's
    /// last query got no response, this sends a test query to find out whether the servers are
    /// unreachable or only that name was slow to resolve.
    pub(crate) async fn check_responding(&self) -> Option<bool> {
        if self.read.lock().unwrap_or_else(PoisonError::into_inner).responded? {
            return Some(true);
        }
        let servers = Some(self.current()).filter(|servers| !servers.is_empty())?;
        let responded = forward(&ROOT_QUERY, &Query::query(Name::root(), RecordType::NS), &servers, Transport::Udp, None).await.is_some();
        self.record(responded);
        Some(responded)
    }
}

fn stamp(file: &Path) -> Option<FileStamp> {
    let metadata = std::fs::metadata(file).ok()?;
    Some((metadata.mtime(), metadata.mtime_nsec(), metadata.size(), metadata.ino()))
}

/// Parses the servers of a resolv.conf. The cluster's own DNS server is skipped, because it would
/// forward to itself forever.
fn parse(text: &str) -> Vec<SocketAddr> {
    let server = |line: &str| {
        let mut words = line.split_whitespace();
        let address: IpAddr = words.next().filter(|word| *word == "nameserver").and(words.next())?.parse().ok()?;
        (address != RESOLVER).then_some(SocketAddr::new(address, PORT))
    };
    text.lines().filter_map(server).take(MAX_UPSTREAM_SERVERS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upstream_servers_are_parsed_from_valid_nameserver_lines() {
        let text = "# nameserver 9.9.9.9\nnameserver 169.254.1.53\nsearch example\n  nameserver\t192.0.2.1 # first\nnameserver ::1\n\
                    nameserver\nnameserver 256.1.1.1\nnameservers 1.1.1.1\nnameserver 192.0.2.3\nnameserver 192.0.2.4\n";
        let servers: Vec<String> = parse(text).iter().map(SocketAddr::to_string).collect();
        assert_eq!(servers, ["192.0.2.1:53", "[::1]:53", "192.0.2.3:53"]);
        assert!(parse("").is_empty());
    }

    #[tokio::test]
    async fn servers_are_probed_only_after_they_have_responded_once_and_then_failed() {
        let server = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let upstreams = Upstreams::fixed(vec![server.local_addr().unwrap()]);
        upstreams.record(false);
        assert_eq!(upstreams.check_responding().await, None);
        upstreams.record(true);
        assert_eq!(upstreams.check_responding().await, Some(true));
        upstreams.record(false);
        let respond = async {
            let mut query = [0; ROOT_QUERY.len()];
            let (_, client) = server.recv_from(&mut query).await.unwrap();
            query[2] |= 0x80;
            server.send_to(&query, client).await.unwrap();
        };
        assert_eq!(tokio::join!(upstreams.check_responding(), respond).0, Some(true));
        drop(server);
        upstreams.record(false);
        assert_eq!(upstreams.check_responding().await, Some(false));
    }

    #[test]
    fn a_changed_resolv_conf_is_reloaded_and_a_deleted_one_keeps_the_last_servers() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("resolv.conf");
        let upstreams = Upstreams::of_file(&file);
        assert!(upstreams.current().is_empty());
        let replace = |text: &str| {
            std::fs::write(dir.path().join("new"), text).unwrap();
            std::fs::rename(dir.path().join("new"), &file).unwrap();
            upstreams.current().iter().map(SocketAddr::to_string).collect::<Vec<_>>()
        };
        assert_eq!(replace("nameserver 192.0.2.1\n"), ["192.0.2.1:53"]);
        assert_eq!(replace("nameserver 192.0.2.2\n"), ["192.0.2.2:53"]);
        std::fs::remove_file(&file).unwrap();
        assert_eq!(upstreams.current().len(), 1);
        assert!(replace("").is_empty());
    }
}
