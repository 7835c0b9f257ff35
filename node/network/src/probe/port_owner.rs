//! Binds the overlay's port temporarily to check that it is free, and identifies its owner if it is
//! not.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};

use cluster_async::compile_once;
use futures::TryStreamExt as _;
use netlink_packet_route::link::{InfoData, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage};

/// Keeps the port bound until it is dropped.
#[derive(Debug)]
pub struct BoundPort {
    _socket: UdpSocket,
}

/// Binds a UDP port on this host.
///
/// # Errors
/// Returns a message that names the port's owner or gives the bind error.
#[compile_once]
pub async fn bind_port(port: u16) -> Result<BoundPort, String> {
    match UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)) {
        Ok(socket) => Ok(BoundPort { _socket: socket }),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => Err(format!("in use by {}", describe_owner(port).await)),
        Err(error) => Err(format!("unavailable: {error}")),
    }
}

async fn describe_owner(port: u16) -> String {
    let tables = ["/proc/net/udp", "/proc/net/udp6"].map(|table| fs::read_to_string(table).unwrap_or_default());
    let sockets: Vec<u64> = tables.iter().flat_map(|table| sockets(table, port)).collect();
    if let Some(program) = sockets.iter().filter(|socket| **socket != 0).find_map(|socket| owning_process(*socket)) {
        return program;
    }
    let devices = vxlan_devices(port).await;
    if devices.is_empty() { "another program".to_owned() } else { format!("the VXLAN device {}", devices.join(", ")) }
}

/// Returns the inodes of the sockets bound to a port, from a table such as `/proc/net/udp`. Kernel
/// sockets have inode 0.
fn sockets(table: &str, port: u16) -> Vec<u64> {
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (_, bound) = fields.get(1)?.rsplit_once(':')?;
        (u16::from_str_radix(bound, 16).ok()? == port).then(|| fields.get(9)?.parse().ok())?
    };
    table.lines().skip(1).filter_map(socket).collect()
}

/// Returns the name and PID of the process that has a socket open.
fn owning_process(socket: u64) -> Option<String> {
    let wanted = format!("socket:[{socket}]");
    let has = |process: &fs::DirEntry| {
        let files = fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten();
        files.filter_map(|file| fs::read_link(file.path()).ok()).any(|target| target.as_os_str() == wanted.as_str())
    };
    let mut processes = fs::read_dir("/proc").ok()?.flatten().filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok());
    let process = processes.find(has)?;
    let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
    Some(format!("`{}` (process {})", name.trim(), process.file_name().to_string_lossy()))
}

/// Returns the names of the VXLAN devices that use a port.
async fn vxlan_devices(port: u16) -> Vec<String> {
    let Ok((connection, handle, _)) = rtnetlink::new_connection() else { return Vec::new() };
    let connection = cluster_async::spawn(connection);
    let links: Vec<LinkMessage> = handle.link().get().execute().try_collect().await.unwrap_or_default();
    connection.abort();
    links.iter().filter(|link| vxlan_port(link) == Some(port)).filter_map(name).collect()
}

fn name(link: &LinkMessage) -> Option<String> {
    link.attributes.iter().find_map(|attribute| if let LinkAttribute::IfName(name) = attribute { Some(name.clone()) } else { None })
}

fn vxlan_port(link: &LinkMessage) -> Option<u16> {
    let infos = link.attributes.iter().filter_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => Some(infos),
        _ => None,
    });
    let vxlan = infos.flatten().find_map(|info| if let LinkInfo::Data(InfoData::Vxlan(vxlan)) = info { Some(vxlan) } else { None })?;
    vxlan.iter().find_map(|value| if let InfoVxlan::Port(port) = value { Some(*port) } else { None })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str =
        "   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops
  129: 00000000:12B5 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 0 2 0000000000000000 0
  130: 0100007F:12B5 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4711 2 0000000000000000 0
  131: 00000000:12B6 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4712 2 0000000000000000 0
  132: short
";

    #[test]
    fn the_sockets_of_a_port_are_found_in_the_kernels_table() {
        assert_eq!(sockets(TABLE, 4789), [0, 4711]);
        assert_eq!(sockets(TABLE, 4790), [4712]);
        assert!(sockets(TABLE, 1).is_empty() && sockets("", 4789).is_empty());
    }

    #[tokio::test]
    async fn the_program_that_owns_a_port_is_identified() {
        let other = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
        let port = other.local_addr().unwrap().port();
        let taken = bind_port(port).await.unwrap_err();
        assert!(taken.contains(&format!("process {}", std::process::id())), "{taken}");
        drop(other);
        assert!(bind_port(port).await.is_ok());
    }
}
