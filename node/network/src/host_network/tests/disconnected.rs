//! Tests of hosts that are disconnected from the managers.

use super::three_hosts::{Lab, address, service, underlay, web};
use crate::tests::lab::until;

#[test]
fn a_disconnected_host_excludes_unreachable_peers_until_they_recover() {
    let lab = Lab::new();
    let (_web, _servers) = web(&lab);
    let all = |last: u8| (1..=3).map(|host| address(1, host, last)).collect::<Vec<_>>();
    lab.apply(3, &[service(10, 1, 8080, &all(11)), service(11, 1, 8081, &[address(1, 3, 11)])]);
    let network = &lab.host(1).network;
    let shared = network.clone();
    until("the peers have replied", || {
        let network = shared.clone();
        lab.host(1).machine.run(async move { network.shared.state.lock().await.silence.peers_to_ping(&network.view(), false).is_empty() })
    });
    let answers = || lab.client.request_three_times((underlay(1), 8080)).concat();
    lab.host(3).machine.place.sh("ip link set eth0 down");
    assert!(answers().contains("nothing"), "a third of all connections goes to the lost host");
    network.set_disconnected(true);
    until("no connection goes to the lost host", || !answers().contains("nothing"));
    lab.host(3).machine.place.sh("ip link set eth0 up");
    until("a service with no other endpoint still uses the host", || lab.client.request((underlay(1), 8081)).is_some());
    until("the host receives connections again", || answers().contains("web3"));
    lab.close();
}
