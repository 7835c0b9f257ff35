//! Checks where a name resolves before a certificate is ordered. A mistyped name, or one whose DNS
//! record is not set yet, then does not count against the ACME server's rate limits.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use cluster_state::View;
use cluster_types::certificate::{CHALLENGE_PATH, ChallengeType, SELF_CHECK_TOKEN};
use cluster_types::{Issuer, NodeId, Scheme};
use futures::future::join_all;
use reqwest::redirect::Policy;
use tokio::net::lookup_host;

use crate::core::Core;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Top-level domains that no public CA issues certificates for.
const PRIVATE_TLDS: [&str; 8] = ["localhost", "local", "internal", "lan", "test", "example", "invalid", "arpa"];
const MAX_REDIRECTS: usize = 10;
const SKIP_HINT: &str = "if the name is correct, skip this check with the --no-check flag of `cluster certificate issuer set`";
const ALTERNATIVES_HINT: &str =
    "import a certificate with `cluster certificate import`, or configure another ACME server with `cluster certificate issuer set`";

/// Checks that an order can succeed, and returns the reason if it cannot. For a renewal, one
/// correct address is enough, so that a host that is down does not cause a certificate to expire.
pub(super) async fn check_name(core: &Core, name: &str, issuer: &Issuer, proof: ChallengeType, is_renewal: bool) -> Result<(), String> {
    let is_public = issuer.directory == Issuer::DEFAULT_DIRECTORY;
    if is_public && name.rsplit_once('.').is_none_or(|(_, last)| PRIVATE_TLDS.contains(&last)) {
        return Err(format!("Let's Encrypt does not issue certificates for names like {name}: {ALTERNATIVES_HINT}"));
    }
    if proof == ChallengeType::Dns && issuer.dns_program.is_none() {
        return Err("a wildcard name requires a DNS challenge: see --dns-hook of `cluster certificate issuer set`".to_owned());
    }
    if proof == ChallengeType::Dns || issuer.skips_check {
        return Ok(());
    }
    let found = lookup_host((name, Scheme::Http.port())).await;
    let addresses: BTreeSet<SocketAddr> =
        found.map_err(|_| format!("{name} has no DNS address record: point it to this cluster's hosts"))?.collect();
    let (view, hosts_file) = (core.raft.view(), tokio::fs::read_to_string("/etc/hosts").await.unwrap_or_default());
    let examine = async |address: SocketAddr| {
        let finding = if is_listed(&hosts_file, name, address.ip()) {
            AddressStatus::Unknown
        } else if is_public && is_private(address.ip()) {
            AddressStatus::Private
        } else if is_host(&view, address.ip()) {
            AddressStatus::Ours
        } else {
            probe(&view, name, address).await
        };
        (address.ip(), finding)
    };
    verdict(name, &join_all(addresses.into_iter().map(examine)).await, is_renewal)
}

/// The result of checking one address of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AddressStatus {
    /// A host of this cluster, or a proxy in front of one.
    Ours,
    /// Another server responds there, or a host refuses the connection.
    Foreign,
    /// A public CA cannot reach the address.
    Private,
    /// The result is inconclusive. Either this host has no route to the address, or the address
    /// comes from this host's `/etc/hosts`, which the ACME server does not use.
    Unknown,
}

fn verdict(name: &str, findings: &[(IpAddr, AddressStatus)], is_renewal: bool) -> Result<(), String> {
    if is_renewal && findings.iter().any(|(_, finding)| *finding == AddressStatus::Ours) {
        return Ok(());
    }
    findings.iter().try_for_each(|(address, finding)| match finding {
        AddressStatus::Ours | AddressStatus::Unknown => Ok(()),
        AddressStatus::Foreign => Err(format!("{name} resolves to {address}, which is not a host of this cluster; {SKIP_HINT}")),
        AddressStatus::Private => {
            Err(format!("{name} resolves to {address}, which Let's Encrypt cannot reach: {ALTERNATIVES_HINT}; {SKIP_HINT}"))
        }
    })
}

/// Returns whether the hosts file maps `name` to `address`. Cloud images list the host's own name
/// there, with a loopback or private address.
fn is_listed(hosts_file: &str, name: &str, address: IpAddr) -> bool {
    hosts_file.lines().any(|line| {
        let mut fields = line.split('#').next().unwrap_or_default().split_whitespace();
        fields.next().is_some_and(|first| first.parse() == Ok(address)) && fields.any(|listed| listed.eq_ignore_ascii_case(name))
    })
}

fn is_private(address: IpAddr) -> bool {
    address.is_loopback() || matches!(address, IpAddr::V4(address) if address.is_private())
}

fn is_host(view: &View, address: IpAddr) -> bool {
    view.nodes().any(|node| node.spec.serves_routes() && node.description.data_address.is_some_and(|own| own == address))
}

/// Requests the cluster's self-check token from an address, in the same way that an ACME server
/// requests an HTTP challenge. A node of this cluster responds with its node id.
async fn probe(view: &View, name: &str, address: SocketAddr) -> AddressStatus {
    match responding_node(name, address).await {
        Ok(node) if node.is_some_and(|node| view.node(node).is_some()) => AddressStatus::Ours,
        Err(error) if error.is_timeout() || (error.is_connect() && !is_refused(&error)) => AddressStatus::Unknown,
        Ok(_) | Err(_) => AddressStatus::Foreign,
    }
}

async fn responding_node(name: &str, address: SocketAddr) -> reqwest::Result<Option<NodeId>> {
    // Like Let's Encrypt, follow up to ten redirects to ports 80 and 443 without verifying
    // certificates. The request contains no secrets.
    let redirects = Policy::custom(|attempt| match attempt.url().port_or_known_default() {
        Some(80 | 443) if attempt.previous().len() <= MAX_REDIRECTS => attempt.follow(),
        _ => attempt.stop(),
    });
    let client = reqwest::Client::builder().tls_certs_only([]).tls_danger_accept_invalid_certs(true).no_proxy();
    // Port 0 makes the client use the port of each URL.
    let client = client.resolve(name, SocketAddr::new(address.ip(), 0)).redirect(redirects).timeout(PROBE_TIMEOUT).build()?;
    let host = if name.contains(':') { format!("[{name}]") } else { name.to_owned() };
    let body = client.get(format!("http://{host}{CHALLENGE_PATH}{SELF_CHECK_TOKEN}")).send().await?.chunk().await?;
    Ok(body.and_then(|body| str::from_utf8(&body).ok()?.parse().ok()))
}

fn is_refused(error: &(dyn Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused))
}

#[cfg(test)]
mod tests {
    use super::AddressStatus::{Foreign, Ours, Private, Unknown};
    use super::*;

    #[test]
    fn only_an_address_that_is_known_to_be_wrong_stops_an_order() {
        let check = |findings: &[AddressStatus], is_renewal| {
            verdict("a.example.com", &findings.iter().map(|finding| ([192, 0, 2, 1].into(), *finding)).collect::<Vec<_>>(), is_renewal)
        };
        assert_eq!([check(&[Ours, Unknown], false), check(&[Unknown], false), check(&[Foreign, Ours], true)], [Ok(()), Ok(()), Ok(())]);
        for refused in [check(&[Ours, Foreign], false), check(&[Private], false), check(&[Unknown, Foreign], true)] {
            assert!(refused.unwrap_err().contains("--no-check"));
        }
    }

    #[test]
    fn the_hosts_file_is_read_by_address_and_name() {
        let file = "127.0.1.1	Shop.example.com shop # other.example.com
# 10.0.0.1 shop.example.com
";
        let is_listed = |name, address: &str| is_listed(file, name, address.parse().unwrap());
        assert!(is_listed("shop.example.com", "127.0.1.1"));
        assert!(!is_listed("other.example.com", "127.0.1.1") && !is_listed("shop.example.com", "10.0.0.1"));
    }
}
