//! Tests of the names of containers from Compose files.

use cluster_types::{ContainerNames, MemberView};

use super::*;
use crate::dns::{Directory, QueryAction, QueryContext, evaluate_query};

const DOTTED: NetworkId = NetworkId::from_bits(5);

/// Returns a service whose only container, if it has one, is at 10.203.0.`id`.
fn compose(id: u8, name: &str, (is_direct, is_running): (bool, bool), aliases: &[&str]) -> ViewItem {
    let member = MemberView { address: Ipv4Addr::new(10, 203, 0, id), names: vec![format!("{name}_1.shop_net")], is_current: true };
    let containers = Some(ContainerNames { is_direct, members: Vec::from_iter(is_running.then_some(member)) });
    let vip = is_running.then_some(Ipv4Addr::new(10, 203, 9, id));
    let part = ServiceNetworkView { containers, vip, ..part(DOTTED, name, "10.203.0.0", 0, None, aliases) };
    service(id.into(), name, EndpointMode::Vip, vec![part])
}

/// Returns the answers that the container at 10.203.0.`client` gets, or `forward`.
fn ask(client: u8, name: &str, kind: RecordType, forwards_itself: bool) -> String {
    let items = [
        network(DOTTED, "my.net", "10.203.0.0/16", false),
        compose(1, "one", (true, true), &["seeds", "example.org"]),
        compose(2, "two", (true, true), &["seeds"]),
        compose(3, "stopped", (true, false), &["seeds"]),
        compose(4, "fixed", (false, true), &[]),
    ];
    let directory = Directory::of(&items.into_iter().map(|item| (item.key(), Arc::new(item))).collect());
    let addresses = &[Ipv4Addr::new(10, 203, 0, client)];
    let context = QueryContext { addresses, forwards_itself, ..QueryContext::new(&[DOTTED], &directory) };
    match evaluate_query(&query(name, kind, 0).to_vec().unwrap(), Some(context)) {
        QueryAction::Reply(reply) => answer_texts(&reply.message).join(" "),
        QueryAction::Forward(_) => "forward".to_owned(),
        QueryAction::Complete(..) => "complete".to_owned(),
        QueryAction::Ignore => "ignore".to_owned(),
    }
}

#[test]
fn names_resolve_as_in_docker() {
    use RecordType::{A, AAAA, PTR, TXT};
    for (client, name, kind, expected) in [
        (1, "stopped", A, "forward"),
        (4, "seeds", A, "10.203.0.1 10.203.0.2"),
        (2, "seeds", A, "10.203.0.2 10.203.0.1"),
        (1, "fixed", A, "10.203.9.4"),
        (4, "fixed", A, "10.203.0.4"),
        (1, "two.my.net", A, "10.203.0.2"),
        (1, "two.net", A, "forward"),
        (1, "2.0.203.10.in-addr.arpa", PTR, "two_1.shop_net."),
        (1, "two_1.shop_net", A, "10.203.0.2"),
        (2, "example.org", AAAA, ""),
        (2, "example.org", TXT, "forward"),
        (2, "one", TXT, ""),
    ] {
        assert_eq!(ask(client, name, kind, false), expected, "{name} {kind} from {client}");
    }
}

#[test]
fn a_containers_own_dns_server_is_asked_about_unknown_addresses_of_its_network() {
    let answers = [false, true].map(|forwards_itself| ask(1, "77.0.203.10.in-addr.arpa", RecordType::PTR, forwards_itself));
    assert_eq!(answers, ["", "forward"]);
}
