//! Finds the interface through which a host sends overlay packets. The MTU of the VXLAN device is
//! derived from it.

use std::net::{IpAddr, Ipv4Addr};

use cluster_async::compile_once;

use crate::NetworkError;
use crate::fabric::kernel;
use crate::naming::KernelNames;

/// An interface of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interface {
    /// The interface name.
    pub name: String,
    /// The source address of overlay packets.
    pub address: Ipv4Addr,
    /// The MTU.
    pub mtu: u32,
}

/// Returns the interface that has an address, or `None` if the address does not belong to this
/// host.
///
/// # Errors
/// Fails if the interfaces cannot be listed.
#[compile_once]
pub async fn interface(address: Ipv4Addr) -> Result<Option<Interface>, NetworkError> {
    Ok(overlay_interface(address, None).await?.filter(|interface| interface.address == address))
}

/// Returns the interface that the overlay uses on a host with this advertised address. Behind 1:1
/// NAT, no interface has that address. In that case we use the interface that routes to the
/// advertised address, or failing that, the interface that routes to `peer`.
///
/// # Errors
/// Fails if the interfaces cannot be listed.
#[compile_once]
pub async fn overlay_interface(advertised: Ipv4Addr, peer: Option<Ipv4Addr>) -> Result<Option<Interface>, NetworkError> {
    let (connection, handle, _) =
        rtnetlink::new_connection().map_err(NetworkError::kernel("opening a netlink socket for connectivity probes"))?;
    let connection = cluster_async::spawn(connection);
    let find = async {
        // We do not need the daemon's VXLAN device here, so we pass an empty tag, which matches no
        // device.
        let seen = kernel::read_interfaces(&handle, &KernelNames::of("")).await?;
        match seen.underlay(advertised.into()) {
            Some(underlay) => Ok(Some(underlay)),
            None => Ok::<_, NetworkError>(kernel::underlay_behind_nat(&handle, &seen, advertised, peer).await),
        }
    };
    let found = find.await;
    connection.abort();
    Ok(found?.and_then(|underlay| match underlay.local {
        IpAddr::V4(address) => Some(Interface { name: underlay.interface, address, mtu: underlay.mtu }),
        IpAddr::V6(_) => None,
    }))
}
