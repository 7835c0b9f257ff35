//! Looks where a name leads before an authority does. A name that is mistyped, or whose DNS is not set yet, then costs none of its limits.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use cluster_state::View;
use cluster_types::certificate::{CHALLENGE_PATH, OWN_TOKEN, Proof};
use cluster_types::{Issuer, NodeId, Scheme};
use tokio::net::lookup_host;

use crate::core::Core;

const PATIENCE: Duration = Duration::from_secs(5);
/// Last parts of names that no public authority signs.
const PRIVATE: [&str; 8] = ["localhost", "local", "internal", "lan", "test", "example", "invalid", "arpa"];
const OWN_WAYS: &str = "bring a certificate with `cluster certificate import`, or name an authority with `cluster certificate issuer set`";

/// Whether an order can come to something; else why not. For a renewal one address is enough: a host that is down must not let a certificate end.
pub(super) async fn is_worth_asking(core: &Core, name: &str, issuer: &Issuer, proof: Proof, is_renewal: bool) -> Result<(), String> {
    let is_public = issuer.directory == Issuer::USUAL;
    if is_public && name.rsplit_once('.').is_none_or(|(_, last)| PRIVATE.contains(&last)) {
        return Err(format!("Let's Encrypt signs no name like {name}: {OWN_WAYS}"));
    }
    if proof == Proof::Dns && issuer.dns_program.is_none() {
        return Err("a wildcard is proved in DNS: see --dns-program of `cluster certificate issuer set`".to_owned());
    }
    if proof == Proof::Dns || issuer.skips_check {
        return Ok(());
    }
    let found = lookup_host((name, Scheme::Http.port())).await;
    let addresses: BTreeSet<SocketAddr> =
        found.map_err(|_| format!("DNS has no address for {name}: let it lead to this cluster's hosts"))?.collect();
    let view = core.raft.view();
    let look = async |address: SocketAddr| {
        if is_public && is_private(address.ip()) {
            return Some(format!("{name} leads to {}, which Let's Encrypt cannot reach: {OWN_WAYS}", address.ip()));
        }
        let is_ours = is_host(&view, address.ip()) || who_answers(name, address).await.is_some_and(|node| view.node(node).is_some());
        (!is_ours).then(|| format!("{name} leads to {}, which is none of this cluster's hosts", address.ip()))
    };
    let mut wrong = Ok(());
    for address in addresses {
        match look(address).await {
            None if is_renewal => return Ok(()),
            None => {}
            Some(why) => wrong = Err(why),
        }
    }
    wrong
}

fn is_private(address: IpAddr) -> bool {
    address.is_loopback() || matches!(address, IpAddr::V4(address) if address.is_private())
}

fn is_host(view: &View, address: IpAddr) -> bool {
    view.nodes().any(|node| node.spec.routes() && node.description.data_address.is_some_and(|own| own == address))
}

/// The node behind a balancer, or behind an address that the cluster does not know it by.
async fn who_answers(name: &str, address: SocketAddr) -> Option<NodeId> {
    let client = reqwest::Client::builder().tls_certs_only([]).no_proxy().redirect(reqwest::redirect::Policy::none()).timeout(PATIENCE);
    let request = client.build().ok()?.get(format!("http://{address}{CHALLENGE_PATH}{OWN_TOKEN}")).header(http::header::HOST, name);
    str::from_utf8(&request.send().await.ok()?.chunk().await.ok()??).ok()?.parse().ok()
}
