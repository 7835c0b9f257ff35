//! Selects and validates the cluster's address pool. A host that already uses addresses of the pool
//! can neither create nor join the cluster.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use cluster_api::{ApiError, FieldError, pb};
use cluster_types::{NetworkPool, Subnet};
use nix::ifaddrs::getifaddrs;

use cluster_network::naming::is_managed_interface;

/// The allowed prefix lengths of a pool. A pool smaller than a /20 cannot hold enough nodes and
/// networks, and no private range is larger than a /8.
const POOL_PREFIX_RANGE: std::ops::RangeInclusive<u8> = 8..=20;
/// A network's prefix must be at least this many bits longer than the pool's.
const MIN_SUBNET_BITS: u8 = 5;
/// The longest prefix of a network, which leaves eight addresses.
const MAX_NETWORK_PREFIX: u8 = 29;
/// In a custom pool, a network's prefix is by default this many bits longer than the pool's.
const DEFAULT_SUBNET_BITS: u8 = 8;

/// A subnet that is already in use on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsedSubnet {
    pub(crate) subnet: Subnet,
    /// A human-readable description of the interface or route that uses the subnet.
    pub(crate) by: String,
}

/// Returns the pool of a new cluster. Empty and zero fields get their defaults.
///
/// # Errors
/// A value is out of range, or the pool overlaps a subnet that the host uses.
pub fn choose(asked: pb::NetworkPool, taken: &[UsedSubnet]) -> Result<NetworkPool, ApiError> {
    let pool = apply_defaults(asked).and_then(validate).map_err(|wrong| ApiError::invalid(vec![wrong]))?;
    match describe_overlap(&pool, taken) {
        None => Ok(pool),
        Some(what) => {
            Err(ApiError::precondition(what)
                .hint("choose another address pool with --addr-pool, such as an unused /16; nothing was changed"))
        }
    }
}

/// Checks that a host that uses the subnets in `taken` can join a cluster with this pool.
///
/// # Errors
/// The pool overlaps one of the subnets.
pub fn check(pool: &NetworkPool, taken: &[UsedSubnet]) -> Result<(), ApiError> {
    let hint = "remove that address or route, or create the cluster with another address \
         pool (`cluster init --addr-pool`); nothing was changed";
    match describe_overlap(pool, taken) {
        None => Ok(()),
        Some(what) => Err(ApiError::precondition(format!("the check `pool` failed: {what}")).hint(hint)),
    }
}

/// Describes the first used subnet that overlaps the pool, if any.
fn describe_overlap(pool: &NetworkPool, taken: &[UsedSubnet]) -> Option<String> {
    let UsedSubnet { subnet, by } = taken.iter().find(|taken| taken.subnet.overlaps(pool.pool))?;
    Some(format!("the cluster's address pool {} overlaps {subnet}, which is in use on this host ({by})", pool.pool))
}

fn apply_defaults(asked: pb::NetworkPool) -> Result<NetworkPool, FieldError> {
    let standard = NetworkPool::for_new_cluster();
    let pool = match asked.pool.as_str() {
        "" => standard.pool,
        text => text.parse::<Subnet>().map_err(|error| FieldError::new("network.pool", error.to_string()))?,
    };
    let number = |field: &str, wrong: u32| FieldError::new(field, format!("{wrong} is out of range"));
    let network_prefix = match asked.network_prefix {
        0 if asked.pool.is_empty() => standard.network_prefix,
        0 => (pool.prefix() + DEFAULT_SUBNET_BITS).min(MAX_NETWORK_PREFIX),
        prefix => u8::try_from(prefix).map_err(|_| number("network.network_prefix", prefix))?,
    };
    let data_port = match asked.data_port {
        0 => standard.data_port,
        port => u16::try_from(port).map_err(|_| number("network.data_port", port))?,
    };
    Ok(NetworkPool { pool, network_prefix, data_port })
}

fn validate(pool: NetworkPool) -> Result<NetworkPool, FieldError> {
    let prefix = pool.pool.prefix();
    if !POOL_PREFIX_RANGE.contains(&prefix) {
        let reason = format!("prefix /{prefix} is out of range: use /{} to /{}", POOL_PREFIX_RANGE.start(), POOL_PREFIX_RANGE.end());
        return Err(FieldError::new("network.pool", reason));
    }
    let networks = prefix + MIN_SUBNET_BITS..=MAX_NETWORK_PREFIX;
    if !networks.contains(&pool.network_prefix) {
        let reason = format!(
            "/{} is out of range: networks in {} must be /{} to /{}",
            pool.network_prefix,
            pool.pool,
            networks.start(),
            networks.end()
        );
        return Err(FieldError::new("network.network_prefix", reason));
    }
    Ok(pool)
}

/// Returns the subnets in use on this host: its routes, its interface addresses and its advertise
/// address.
pub fn used_subnets(advertise: SocketAddr) -> Vec<UsedSubnet> {
    let links = getifaddrs().into_iter().flatten().filter(|link| !is_managed_interface(&link.interface_name));
    let addresses = links.filter_map(|link| Some((link.address?.as_sockaddr_in()?.ip(), format!("an address of {}", link.interface_name))));
    let known = match advertise.ip() {
        IpAddr::V4(address) => Some((address, "the advertise address".to_owned())),
        IpAddr::V6(_) => None,
    };
    let single = |(address, by)| Some(UsedSubnet { subnet: Subnet::containing(address, 32)?, by });
    let mut taken = parse_routes(&std::fs::read_to_string("/proc/net/route").unwrap_or_default());
    taken.extend(addresses.chain(known).filter_map(single));
    taken
}

/// Returns the subnets of this host's routes and interface addresses, without descriptions.
pub fn subnets_of_host() -> Vec<Subnet> {
    used_subnets((std::net::Ipv6Addr::UNSPECIFIED, 0).into()).into_iter().map(|taken| taken.subnet).collect()
}

/// Parses a routing table in the format of `/proc/net/route`. The default route and reject routes
/// are skipped because they occupy no addresses. Routes created by cluster daemons on this host are
/// skipped too, because they are removed along with their interfaces.
fn parse_routes(table: &str) -> Vec<UsedSubnet> {
    table.lines().skip(1).filter_map(parse_route).filter(|taken| taken.subnet.prefix() > 0).collect()
}

fn parse_route(line: &str) -> Option<UsedSubnet> {
    /// The `RTF_REJECT` route flag.
    const REJECT: u32 = 0x200;
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [link, destination, _, flags, _, _, _, mask, ..] = fields.as_slice() else { return None };
    let number = |text: &str| u32::from_str_radix(text, 16).ok();
    if is_managed_interface(link) || number(flags)? & REJECT != 0 {
        return None;
    }
    // The kernel prints addresses in network byte order as native-endian integers.
    let address = |text: &str| Some(Ipv4Addr::from(number(text)?.to_ne_bytes()));
    let prefix = u8::try_from(u32::from(address(mask)?).leading_ones()).ok()?;
    Some(UsedSubnet { subnet: Subnet::containing(address(destination)?, prefix)?, by: format!("a route on {link}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t000200C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
tun0\t0000550A\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0
clua1\t0500C40A\t00000000\t0005\t0\t0\t0\tFFFFFFFF\t0\t0\t0
*\t0000C00A\t00000000\t0200\t0\t0\t0\t0000C0FF\t0\t0\t0
";

    fn asked(pool: &str, network_prefix: u32, data_port: u32) -> pb::NetworkPool {
        pb::NetworkPool { pool: pool.to_owned(), network_prefix, data_port }
    }

    #[test]
    fn an_empty_request_selects_the_default_pool() {
        assert_eq!(choose(pb::NetworkPool::default(), &[]).unwrap(), NetworkPool::for_new_cluster());
        let own = choose(asked("10.20.0.0/16", 0, 4800), &[]).unwrap();
        assert_eq!((own.pool.to_string(), own.network_prefix, own.data_port), ("10.20.0.0/16".to_owned(), 24, 4800));
        assert_eq!(choose(asked("10.20.0.0/16", 21, 0), &[]).unwrap().network_prefix, 21);
    }

    #[test]
    fn an_out_of_range_value_is_rejected_with_the_field_name() {
        for (pool, prefix, port, field) in [
            ("10.0.0.0/7", 0, 0, "network.pool"),
            ("10.20.0.0/21", 0, 0, "network.pool"),
            ("10.20.0.1/16", 0, 0, "network.pool"),
            ("10.20.0.0/16", 20, 0, "network.network_prefix"),
            ("10.20.0.0/16", 30, 0, "network.network_prefix"),
            ("10.20.0.0/16", 300, 0, "network.network_prefix"),
            ("", 0, 65_536, "network.data_port"),
        ] {
            let error = choose(asked(pool, prefix, port), &[]).unwrap_err();
            assert_eq!(error.fields.first().map(|wrong| wrong.field.as_str()), Some(field), "{pool} {prefix} {port}: {error}");
        }
    }

    #[test]
    fn default_reject_and_managed_routes_are_skipped() {
        let routes: Vec<String> = parse_routes(TABLE).into_iter().map(|taken| format!("{} {}", taken.subnet, taken.by)).collect();
        assert_eq!(routes, ["192.0.2.0/24 a route on eth0", "10.85.0.0/16 a route on tun0"]);
    }

    #[test]
    fn an_overlapping_pool_is_rejected_with_a_hint() {
        let taken = parse_routes(TABLE);
        let error = choose(pb::NetworkPool::default(), &taken).unwrap_err();
        assert!(error.message.contains("10.85.0.0/16") && error.message.contains("tun0"), "{error}");
        assert!(error.hint.unwrap().contains("--addr-pool"));
        assert!(choose(asked("172.16.0.0/12", 0, 0), &taken).is_ok());
        let error = check(&NetworkPool::for_new_cluster(), &taken).unwrap_err();
        assert!(error.message.starts_with("the check `pool` failed") && error.message.contains("10.85.0.0/16"), "{error}");
        assert!(check(&NetworkPool { pool: "172.16.0.0/12".parse().unwrap(), ..NetworkPool::for_new_cluster() }, &taken).is_ok());
        let own = self::used_subnets("10.84.0.9:4740".parse().unwrap());
        assert!(choose(pb::NetworkPool::default(), &own).is_err());
        assert!(own.iter().any(|taken| taken.subnet.to_string() == "127.0.0.1/32"));
    }
}
