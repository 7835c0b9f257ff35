//! Inspects the cluster's network state in the kernel of a host.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::Lab;

/// How long the state must stay unchanged to count as settled.
const SETTLE_PERIOD: Duration = Duration::from_secs(2);

/// Counts the interfaces, routes, rules, chains and namespaces. The interface and route for the
/// node's self-checks are excluded, because they appear a few seconds after it joins.
#[must_use]
pub fn leftovers(lab: &Lab, host: &str) -> String {
    let counts = "echo $(ls /sys/class/net | grep -v '^clu.....0$' | grep -c ^clu) links, \
                  $(ip route show table all | grep -v 169.254.3. | grep -c clu) routes, \
                  $(ip rule | wc -l) rules, $(nft list ruleset | grep -c \"chain vip_\\|chain port_\\|chain host_\\|chain net_\") chains, \
                  $(ls /var/lib/cluster/network/netns | wc -l) namespaces";
    lab.shell(host, counts).out
}

/// Like [`leftovers`], but waits until the counts are stable, because a host that just joined is
/// still learning about its peers.
#[must_use]
pub fn settled(lab: &Lab, host: &str) -> String {
    let mut last = leftovers(lab, host);
    let mut since = Instant::now();
    lab.until(&format!("{host} has settled"), || {
        let now = leftovers(lab, host);
        if now != last {
            (last, since) = (now, Instant::now());
        }
        (since.elapsed() > SETTLE_PERIOD).then(|| last.clone())
    })
}

/// Counts the conntrack entries of containers and services by protocol. These have an address in
/// the cluster's pool (10.84.0.0/14) or in a test's own subnet of 10.128.0.0/10.
#[must_use]
pub fn connections(lab: &Lab, host: &str) -> BTreeMap<String, usize> {
    let table = lab.shell(host, "cat /proc/net/nf_conntrack 2>/dev/null || conntrack -L 2>/dev/null");
    let mut found = BTreeMap::new();
    for line in table.out.lines() {
        // Both formats look like this: [ipv4 2] tcp 6 119 TIME_WAIT src=10.77.0.3 dst=… sport=…
        // dport=… src=… dst=… …
        let of_cluster = line.split_whitespace().any(|word| {
            let address = word.strip_prefix("src=").or_else(|| word.strip_prefix("dst="));
            let octets: Option<Vec<u8>> = address.map(|address| address.split('.').filter_map(|octet| octet.parse().ok()).collect());
            octets.is_some_and(|octets| octets.len() == 4 && octets[0] == 10 && octets[1] >= 84)
        });
        // Running nodes check each other continuously with ICMP echo requests.
        let is_echo = line.split_whitespace().any(|word| word == "type=8");
        if of_cluster && !is_echo {
            let protocol = line.split_whitespace().find(|word| ["tcp", "udp", "icmp"].contains(word)).unwrap_or("other");
            *found.entry(protocol.to_owned()).or_default() += 1;
        }
    }
    found
}

/// Sets a host's conntrack timeout for closed connections. The kernel's default is two minutes.
pub fn forget_closed_after(lab: &Lab, host: &str, seconds: u32) {
    let states = ["time_wait", "fin_wait", "close_wait", "last_ack", "close"];
    let words = states.map(|state| format!("net.netfilter.nf_conntrack_tcp_timeout_{state}={seconds}")).join(" ");
    let set = lab.shell(host, &format!("sysctl -q -w {words}"));
    assert!(set.code == 0, "{}", set.err);
}
