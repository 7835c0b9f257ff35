//! Hosts whose firewall was opened for Docker only.

use super::shop::Shop;
use crate::firewalls::PRIVATE_CONFIGURATION;

#[test]
fn a_firewall_that_blocks_the_overlay_is_named_before_anything_stops() {
    let shop = Shop::swarm();
    let for_swarm = "ufw allow 2377,7946,4740,4750/tcp; ufw allow 7946,4789/udp; ufw default deny outgoing; ufw allow out proto tcp to any";
    let outgoing = "ufw allow out 7946,4789/udp; ufw --force enable; conntrack -D -p udp || true";
    for host in shop.hosts() {
        shop.run(host, &format!("{PRIVATE_CONFIGURATION}; {for_swarm}; {outgoing}"));
    }
    shop.start_client();
    let refused = shop.lab.try_run("m1", &["adopt", "shop"]);
    assert!(refused.code == 1 && refused.err.contains("on w1, containers cannot reach any other node"), "{refused:?}");
    let command = refused.err.find("ufw allow").and_then(|start| refused.err[start..].lines().next()).unwrap();
    for host in shop.hosts() {
        shop.run(host, &format!("{command}; ufw default allow outgoing"));
    }
    shop.lab.until("the plan has no obstacle", || (shop.lab.try_run("m1", &["adopt", "shop", "--plan"]).code == 0).then_some(()));
    for action in [&[][..], &["--back"]] {
        shop.adopt(action);
        shop.await_orders();
    }
    assert!(shop.check_orders().iter().all(|order| order.is_stored));
}
