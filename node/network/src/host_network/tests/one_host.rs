//! Tests on a single host: container attachments, and the state that survives a restart of the
//! daemon.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;

use cluster_types::{LocalNodeView, NetworkPool, NetworkView, NodeId, Protocol, PublishMode};

use super::super::*;
use super::three_hosts::items;
use crate::namespace;
use crate::tests::lab::{Dir, Machine, TestNamespace, until};

const HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

fn machine() -> Machine {
    let machine = Machine::new();
    machine
        .place
        .sh("ip link add eth0 type veth peer name eth1; ip link set eth1 up; ip addr add 192.0.2.1/24 dev eth0; ip link set eth0 up");
    machine
}

fn config(dir: &Path) -> NetworkConfig {
    NetworkConfig { tag: "test".to_owned(), dir: dir.to_owned() }
}

fn port(published: u16, mode: PublishMode) -> PublishedPort {
    PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode, address: None }
}

fn address(last: u8) -> TaskAddress {
    TaskAddress { network: NetworkId::from_bits(1), address: Ipv4Addr::new(10, 196, 1, last) }
}

fn view(networks: &[u128], services: Vec<ViewItem>) -> Arc<ViewItems> {
    let mut list = vec![ViewItem::Own(LocalNodeView {
        node: NodeId::from_bits(1),
        number: 1,
        pool: NetworkPool::large(),
        ipv6: false,
        is_relay: false,
        overlay: None,
    })];
    for number in networks {
        let subnet = format!("10.{}.0.0/16", 195 + number).parse().unwrap();
        list.push(ViewItem::Network(NetworkView {
            id: NetworkId::from_bits(*number),
            name: format!("n{number}"),
            subnet,
            internal: false,
            leased: Vec::new(),
            names: Default::default(),
        }));
    }
    list.extend(services);
    items(list)
}

fn second_address() -> TaskAddress {
    TaskAddress { network: NetworkId::from_bits(2), address: Ipv4Addr::new(10, 197, 0, 9) }
}

async fn open(dir: &Path) -> HostNetwork {
    let network = HostNetwork::open(config(dir)).await.unwrap();
    network.set_underlay(HOST);
    network.apply(&view(&[1], Vec::new()), Version(1)).await.unwrap();
    network
}

/// Opens a host network and attaches a task with one address and the given ports.
fn attached(machine: &Machine, dir: &Dir, task: TaskId, ports: Vec<PublishedPort>) -> (HostNetwork, Attachment) {
    let path = dir.path().to_owned();
    machine.run(async move {
        let network = open(&path).await;
        let attachment = network.attach(task, &[address(3)], &ports, &Default::default()).await.unwrap();
        (network, attachment)
    })
}

#[test]
fn a_container_is_reachable_at_its_address_and_at_its_published_port() {
    let (machine, dir, task) = (machine(), Dir::new(), TaskId::from_bits(1));
    let private = PublishedPort { address: Some(Ipv4Addr::LOCALHOST), ..port(8090, PublishMode::Host) };
    let (network, attachment) = attached(&machine, &dir, task, vec![port(0, PublishMode::Host), private]);
    let again = network.clone();
    assert_eq!(machine.run(async move { again.attach(task, &[address(3)], &[], &Default::default()).await.unwrap() }), attachment);
    assert_eq!(
        network.dns_client(address(3).address),
        Some(DnsClient { task, networks: vec![address(3).network], attachment: Arc::new(attachment.clone()) })
    );
    let server = TestNamespace::at(&attachment.netns).serve("it", 80);
    let published = attachment.ports[0].published;
    for to in [(address(3).address, 80), (Ipv4Addr::LOCALHOST, published), (HOST, published)] {
        assert!(machine.place.request(to).is_some_and(|answer| answer.starts_with("it")), "{to:?}");
    }
    let inside = TestNamespace::at(&attachment.netns);
    assert!(inside.request((HOST, published)).is_some(), "the container reaches its own published port");
    assert!(machine.place.request((Ipv4Addr::LOCALHOST, 8090)).is_some(), "a port published on 127.0.0.1 is reachable there");
    assert!(
        machine.place.request((HOST, 8090)).is_none() && inside.request((HOST, 8090)).is_none(),
        "a port published on 127.0.0.1 is not reachable elsewhere"
    );
    assert!(inside.sh("ip link show eth0").contains("mtu 1450"));
    drop((server, inside));
    machine.run(async move {
        network.detach(task).await.unwrap();
        assert!(!namespace::is_alive(&attachment.netns) && network.dns_client(address(3).address).is_none());
        network.close().await;
    });
}

#[test]
fn attachments_are_restored_and_orphans_are_removed() {
    let (machine, dir) = (machine(), Dir::new());
    let path = dir.path().to_owned();
    let (kept, lost) = (TaskId::from_bits(1), TaskId::from_bits(2));
    let (first, given) = machine.run(async move {
        let first = open(&path).await;
        let given = first.attach(kept, &[address(1)], &[port(0, PublishMode::Host)], &Default::default()).await.unwrap();
        let stray = first.attach(lost, &[address(2)], &[], &Default::default()).await.unwrap();
        first.shared.task_store.remove(lost);
        let mut state = first.shared.state.lock().await;
        state.held.clear();
        state.closed = true;
        drop(state);

        let second = HostNetwork::open(config(&path)).await.unwrap();
        assert_eq!(second.attach(kept, &[], &[], &Default::default()).await.unwrap(), given);
        assert!(namespace::is_alive(&given.netns) && !namespace::is_alive(&stray.netns));
        assert!(second.dns_client(address(1).address).is_some() && second.dns_client(address(2).address).is_none());
        assert_eq!(second.view(), view(&[1], Vec::new()), "the last view is restored without a manager");
        (second, given)
    });
    let server = TestNamespace::at(&given.netns).serve("kept", 80);
    assert!(machine.place.request((Ipv4Addr::LOCALHOST, given.ports[0].published)).is_some());
    drop(server);
    machine.run(async move { first.close().await });
}

#[test]
fn a_namespace_is_destroyed_on_detach() {
    let (machine, dir, task) = (machine(), Dir::new(), TaskId::from_bits(1));
    let (network, attachment) = attached(&machine, &dir, task, Vec::new());
    // A veth interface whose peer is in the namespace exists exactly as long as the namespace.
    TestNamespace::at(&attachment.netns).sh(&format!("ip link add probe type veth peer name probed netns {}", machine.place.path()));
    assert!(machine.place.sh("ip -o link").contains("probed"));
    machine.run(async move {
        network.detach(task).await.unwrap();
        network.close().await;
    });
    until("the namespace is destroyed", || !machine.place.sh("ip -o link").contains("probed"));
}

/// Otherwise a new connection from the same client port could be deleted instead.
#[test]
fn conntrack_entries_of_closed_connections_are_left_to_expire() {
    let (machine, dir, task) = (machine(), Dir::new(), TaskId::from_bits(1));
    let (network, attachment) = attached(&machine, &dir, task, vec![port(0, PublishMode::Host)]);
    let published = attachment.ports[0].published;
    let server = TestNamespace::at(&attachment.netns).serve("it", 80);
    assert!(machine.place.request((HOST, published)).is_some(), "closed on both sides");
    let half_open = machine.place.within(move || TcpStream::connect((HOST, published)).unwrap());
    let table = || machine.place.sh("grep 10.196.1.3 /proc/net/nf_conntrack || true");
    until("the server has closed its side", || table().contains("CLOSE_WAIT"));
    drop(server);
    let ended = network.clone();
    machine.run(async move { ended.detach(task).await.unwrap() });
    until("the active connection's entry is deleted", || !table().contains("CLOSE_WAIT"));
    assert!(table().contains("TIME_WAIT"), "{}", table());
    drop(half_open);
    machine.run(async move { network.close().await });
}

#[test]
fn an_address_is_not_reused_until_its_conntrack_entries_are_deleted() {
    let (machine, dir) = (machine(), Dir::new());
    let path = dir.path().to_owned();
    machine.run(async move {
        let network = open(&path).await;
        let (old, new) = (TaskId::from_bits(1), TaskId::from_bits(2));
        network.attach(old, &[address(1)], &[], &Default::default()).await.unwrap();
        let turn = network.shared.forgetting.lock().await;
        network.detach(old).await.unwrap();
        assert_eq!(network.dns_client(address(1).address), None, "the address is no longer a DNS client");
        let refused = network.check_attachable(&*network.shared.state.lock().await, &[address(1)], &AttachOptions::default()).unwrap_err();
        assert!(matches!(refused, NetworkError::AddressTaken { task, .. } if task == old), "{refused}");
        drop(turn);
        network.attach(new, &[address(1)], &[], &Default::default()).await.unwrap();
        network.close().await;
    });
}

#[test]
fn attach_waits_for_an_address_to_be_released_and_for_a_network_to_appear() {
    let (machine, dir) = (machine(), Dir::new());
    let path = dir.path().to_owned();
    machine.run(async move {
        let network = open(&path).await;
        let (old, new, third) = (TaskId::from_bits(1), TaskId::from_bits(2), TaskId::from_bits(3));
        network.attach(old, &[address(1)], &[], &Default::default()).await.unwrap();
        let (first, both) = ([address(1)], [address(5), second_address()]);
        let options = AttachOptions::default();
        let (given, _) = tokio::join!(network.attach(new, &first, &[], &options), async {
            tokio::task::yield_now().await;
            network.detach(old).await.unwrap();
        });
        given.unwrap();
        let refused = network.attach(third, &[address(1)], &[], &Default::default()).await.unwrap_err();
        assert!(matches!(refused, NetworkError::AddressTaken { task, .. } if task == new), "{refused}");

        let (given, _) = tokio::join!(network.attach(third, &both, &[], &options), async {
            tokio::task::yield_now().await;
            network.apply(&view(&[1, 2], Vec::new()), Version(2)).await.unwrap();
        });
        let routes = TestNamespace::at(&given.unwrap().netns).sh("ip route");
        assert!(routes.contains("10.197.0.0/16 via 169.254.1.1 dev eth0 proto static src 10.197.0.9"), "{routes}");
        assert!(routes.contains("default via 169.254.1.1 dev eth0 proto static src 10.196.1.5"), "{routes}");
        network.close().await;
    });
}

/// Returns a view with a service published on TCP port 8080.
fn published(version: u64) -> (Arc<ViewItems>, Version) {
    let mut service = super::three_hosts::service(9, 1, 8080, &[address(1).address]);
    service.ports.truncate(1);
    (view(&[1], vec![ViewItem::Service(service)]), Version(version))
}

/// Sets how long a port must be free before the cluster may use it.
async fn set_release_delay(network: &HostNetwork, seconds: u64) {
    network.shared.state.lock().await.host_ports.rest = std::time::Duration::from_secs(seconds);
}

/// Checks that a program on the host responds with `ssh` on port 8080, and then closes its
/// listener.
fn assert_sshd_responds(machine: &Machine, sshd: TcpListener) {
    let answer = std::thread::spawn(move || {
        let (mut stream, _) = sshd.accept().unwrap();
        stream.write_all(b"ssh").unwrap();
        // The client closes first, so that its socket enters TIME_WAIT instead of the server's.
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    });
    let greeting = machine.place.within(|| {
        let mut greeting = [0; 3];
        TcpStream::connect((HOST, 8080)).unwrap().read_exact(&mut greeting).unwrap();
        greeting
    });
    assert_eq!(&greeting, b"ssh");
    answer.join().unwrap();
}

#[test]
fn a_port_used_by_another_program_is_not_taken_over_until_it_is_released() {
    let (machine, dir) = (machine(), Dir::new());
    let start = || machine.place.within(|| TcpListener::bind("0.0.0.0:8080").unwrap());
    let sshd = start();
    let (path, task) = (dir.path().to_owned(), TaskId::from_bits(1));
    let (first, attachment) = machine.run(async move {
        let network = open(&path).await;
        let attachment = network.attach(task, &[address(1)], &[], &Default::default()).await.unwrap();
        let (view, version) = published(2);
        network.apply(&view, version).await.unwrap();
        (network, attachment)
    });
    let _server = TestNamespace::at(&attachment.netns).serve("service", 80);
    assert_eq!(first.report().borrow().conflicts, [(8080, Protocol::Tcp)]);
    assert_sshd_responds(&machine, sshd);

    // The program restarts while the host applies a new view.
    let path = dir.path().to_owned();
    let network = machine.run(async move {
        first.apply(&view(&[1, 2], published(3).0.values().map(|item| (**item).clone()).collect()), Version(3)).await.unwrap();
        assert!(crate::port::is_free(8080, Protocol::Tcp), "the port stays free while the program restarts");
        // The same applies at boot, when the program starts after the daemon.
        simulate_daemon_exit(&first).await;
        let network = HostNetwork::open(config(&path)).await.unwrap();
        assert_eq!(network.report().borrow().conflicts, [(8080, Protocol::Tcp)]);
        let host_port = network.attach(TaskId::from_bits(2), &[address(2)], &[port(8080, PublishMode::Host)], &Default::default()).await;
        assert!(matches!(host_port, Err(NetworkError::PortTaken { .. })), "{host_port:?}");
        network
    });
    assert_sshd_responds(&machine, start());

    let left = network.clone();
    machine.run(async move { set_release_delay(&left, 1).await });
    until("the port is reserved after it has been free for a while", || network.report().borrow().conflicts.is_empty());
    until("the port reaches the service", || machine.place.request((HOST, 8080)).is_some_and(|answer| answer.starts_with("service")));
    machine.run(async move {
        network.apply(&view(&[1], Vec::new()), Version(4)).await.unwrap();
        assert!(crate::port::is_free(8080, Protocol::Tcp), "a port is released with its service");
        network.close().await;
    });
}

#[test]
fn the_dns_port_can_be_published_beside_the_hosts_own_resolvers() {
    let (machine, dir) = (machine(), Dir::new());
    let (local, task) = (Ipv4Addr::new(127, 0, 0, 53), TaskId::from_bits(1));
    let _resolved = machine.place.serve_at("resolved", (local, 53));
    for mode in [PublishMode::Host, PublishMode::Ingress] {
        let path = dir.path().to_owned();
        let (network, attachment) = machine.run(async move {
            let network = open(&path).await;
            let ports = [Protocol::Tcp, Protocol::Udp].map(|protocol| PublishedPort { protocol, ..port(53, mode) });
            let attachment = network.attach(task, &[address(1)], &ports, &Default::default()).await.unwrap();
            if mode == PublishMode::Ingress {
                let service = super::three_hosts::service(9, 1, 53, &[address(1).address]);
                network.apply(&view(&[1], vec![ViewItem::Service(service)]), Version(2)).await.unwrap();
            }
            (network, attachment)
        });
        assert_eq!(network.report().borrow().conflicts, [], "{mode:?}");
        let (_names, _server) =
            (machine.place.serve_at("names", (RESOLVER, 53)), TestNamespace::at(&attachment.netns).serve("service", 80));
        for (at, who) in [(HOST, "service"), (Ipv4Addr::LOCALHOST, "service"), (local, "resolved"), (RESOLVER, "names")] {
            assert_eq!(machine.place.request_udp(0, (at, 53)).as_deref(), Some(who), "{mode:?}: {at}");
            assert!(machine.place.request((at, 53)).is_some_and(|answer| answer.starts_with(who)), "{mode:?}: {at}");
        }
        machine.run(async move { network.close().await });
    }
}

/// Simulates an exit of the daemon, which leaves the kernel state in place.
async fn simulate_daemon_exit(network: &HostNetwork) {
    let mut state = network.shared.state.lock().await;
    state.held.clear();
    state.ingress.clear();
    state.closed = true;
}

#[test]
fn a_host_forwards_only_container_traffic() {
    let (machine, dir, near, far, guest) = (Machine::new(), Dir::new(), TestNamespace::new(), TestNamespace::new(), TestNamespace::new());
    let host = &machine.place;
    host.sh("echo 0 > /proc/sys/net/ipv4/ip_forward; ip link add br0 type bridge; ip addr add 10.91.0.1/24 dev br0; ip link set br0 up");
    for (place, link, net) in [(&near, "eth0", "192.0.2"), (&far, "eth1", "198.51.100")] {
        host.sh(&format!("ip link add {link} type veth peer name eth0 netns {}; ip addr add {net}.1/24 dev {link}", place.path()));
        host.sh(&format!("ip link set {link} up"));
        place.sh(&format!("ip addr add {net}.9/24 dev eth0; ip link set eth0 up; ip route add default via {net}.1"));
    }
    guest.plug(host, 9);
    guest.sh("ip route add default via 10.91.0.1");
    let _server = far.serve("far", 80);
    let there = (Ipv4Addr::new(198, 51, 100, 9), 80);
    let switch = || host.sh("cat /proc/sys/net/ipv4/ip_forward");
    host.sh("cd /proc/sys/net/ipv4/conf; echo 0 > all/accept_redirects; echo 1 > all/rp_filter");
    let settings = || host.sh("cd /proc/sys/net/ipv4/conf; grep . all/* default/* eth0/*");
    let hardened = settings();

    let path = dir.path().to_owned();
    let idle = machine.run(async move { HostNetwork::open(config(&path)).await.unwrap() });
    assert_eq!((near.request(there), switch().trim()), (None, "0"), "outside a cluster");
    machine.run(async move { simulate_daemon_exit(&idle).await });
    let (first, given) = attached(&machine, &dir, TaskId::from_bits(1), Vec::new());
    assert_eq!(near.request(there), None);
    assert!(TestNamespace::at(&given.netns).request(there).is_some(), "outbound traffic of a container");
    assert!(guest.request(there).is_some(), "a guest on another program's bridge");
    let path = dir.path().to_owned();
    let network = machine.run(async move {
        simulate_daemon_exit(&first).await;
        open(&path).await
    });
    assert_eq!(near.request(there), None, "after a restart of the daemon");
    let left = network.clone();
    machine.run(async move { left.apply(&Arc::default(), Version(0)).await.unwrap() });
    assert_eq!((near.request(there), switch().trim()), (None, "0"), "after the host has left its cluster");
    assert_eq!(settings(), hardened);

    host.sh("echo 1 > /proc/sys/net/ipv4/ip_forward");
    let back = network.clone();
    machine.run(async move { back.apply(&view(&[1], Vec::new()), Version(1)).await.unwrap() });
    assert!(near.request(there).is_some(), "a host that was a router stays one");
    machine.run(async move { network.close().await });
}

#[test]
fn the_table_is_replaced_only_when_a_change_is_refused() {
    let (machine, dir) = (machine(), Dir::new());
    let (network, _) = attached(&machine, &dir, TaskId::from_bits(1), Vec::new());
    // The state is locked so that the drift check cannot interfere.
    let change = |networks: &'static [u128], damage: &'static str| {
        let (network, place) = (network.clone(), machine.place.clone());
        machine.run(async move {
            let mut state = network.shared.state.lock().await;
            let handle = || place.sh("nft -a list table ip cluster_test | grep '^table'");
            let before = handle();
            place.sh(damage);
            network.shared.view.send_replace(view(networks, Vec::new()));
            network.write_rules(&mut state).await.unwrap();
            (handle() == before, place.sh("nft list map ip cluster_test networks").matches("goto").count())
        })
    };
    assert_eq!(change(&[1, 2], "true"), (true, 2));
    assert_eq!(change(&[1], "nft flush map ip cluster_test networks"), (false, 1));
    machine.run(async move { network.close().await });
}

#[test]
fn an_incremental_update_does_not_mask_earlier_rule_drift() {
    let (machine, dir) = (machine(), Dir::new());
    let (network, _) = attached(&machine, &dir, TaskId::from_bits(1), Vec::new());
    let place = machine.place.clone();
    machine.run(async move {
        let mut state = network.shared.state.lock().await;
        place.sh("nft flush chain ip cluster_test forward");
        network.shared.view.send_replace(view(&[1, 2], Vec::new()));
        network.write_rules(&mut state).await.unwrap();
        assert!(network.repair_rules(&mut state).await.unwrap());
        assert!(place.sh("nft list chain ip cluster_test forward").contains("goto inward"));
        drop(state);
        network.close().await;
    });
}

#[test]
fn a_restarted_daemon_reuses_no_interface_name_of_its_predecessor() {
    let (machine, dir) = (machine(), Dir::new());
    let path = dir.path().to_owned();
    machine.run(async move {
        let first = open(&path).await;
        let spare = first.prepare(&mut *first.shared.state.lock().await).await.unwrap().index;
        simulate_daemon_exit(&first).await;
        let second = open(&path).await;
        let attachment = second.attach(TaskId::from_bits(1), &[address(1)], &[], &Default::default()).await.unwrap();
        assert!(pool::index_of(&attachment.netns).unwrap() > spare, "{attachment:?}");
        second.close().await;
    });
}
