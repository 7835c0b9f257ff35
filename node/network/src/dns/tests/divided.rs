//! Tests of queries about a service of which the node knows only some endpoints.

use std::sync::atomic::{AtomicBool, Ordering};

use cluster_types::{EndpointGroups, ViewKey};
use futures::FutureExt as _;
use hickory_proto::op::ResponseCode;

use super::*;
use crate::dns::forward::Transport;
use crate::dns::resolver::Resolver;
use crate::dns::{ClientInfo, Upstreams};

/// Returns a view in which the node knows only `web.2`.
fn partial_view() -> ViewItems {
    let mut items = view();
    let ViewItem::Service(web) = Arc::make_mut(items.get_mut(&ViewKey::Service(ServiceId::from_bits(1))).unwrap()) else { panic!() };
    web.groups = Some(EndpointGroups { count: 2.try_into().unwrap(), own: Some(0) });
    web.networks.iter_mut().for_each(|network| network.endpoints.retain(|address| address.octets()[3] == 2));
    items
}

/// Returns the response's code and answers, and whether the node asked for the rest of the service.
async fn resolve(name: &str, kind: RecordType, has_manager: bool) -> (ResponseCode, Vec<String>, bool) {
    let (has_asked, views) = (Arc::new(AtomicBool::new(false)), [partial_view(), view()].map(Arc::new));
    let flag = Arc::clone(&has_asked);
    let lookup = move |_| {
        let (view, flag) = (Arc::clone(&views[usize::from(has_manager && flag.load(Ordering::Relaxed))]), Arc::clone(&flag));
        let complete = move |services| {
            assert_eq!(services, [ServiceId::from_bits(1)]);
            flag.store(true, Ordering::Relaxed);
            if has_manager { std::future::ready(()).boxed() } else { std::future::pending().boxed() }
        };
        Some(ClientInfo { networks: vec![FRONT], view, complete: Some(Arc::new(complete)), ..ClientInfo::default() })
    };
    let (resolver, bytes, client) =
        (Resolver::new(Arc::new(lookup), Upstreams::fixed(Vec::new())), query(name, kind, 0).to_vec().unwrap(), Ipv4Addr::LOCALHOST);
    let response = resolver.respond(client, &bytes, resolver.evaluate(client, &bytes), Transport::Udp).await.unwrap();
    let response = Message::from_vec(&response).unwrap();
    (response.metadata.response_code, answer_texts(&response), has_asked.load(Ordering::Relaxed))
}

#[tokio::test(start_paused = true)]
async fn only_a_query_about_the_missing_endpoints_fetches_them() {
    let all = "10.200.0.1 10.200.0.2 10.200.0.3";
    for (name, kind, expected, asks) in [
        ("web.", RecordType::A, "10.200.9.1", false),
        ("web.2.", RecordType::A, "10.200.0.2", false),
        ("web.2.front.", RecordType::A, "10.200.0.2", false),
        ("2.0.200.10.in-addr.arpa.", RecordType::PTR, "web.2.", false),
        ("tasks.new.", RecordType::A, "10.200.2.1", false),
        ("web.example.com.", RecordType::A, "", false),
        ("WEB.3.", RecordType::A, "10.200.0.3", true),
        ("web.3.front.", RecordType::A, "10.200.0.3", true),
        ("tasks.web.", RecordType::A, all, true),
        ("tasks.www.front.", RecordType::A, all, true),
        ("3.0.200.10.in-addr.arpa.", RecordType::PTR, "web.3.", true),
    ] {
        let (_, answers, has_asked) = resolve(name, kind, true).await;
        assert_eq!((answers.join(" ").as_str(), has_asked), (expected, asks), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_manager_the_known_tasks_are_listed_and_no_name_is_denied() {
    assert_eq!(resolve("tasks.web.", RecordType::A, false).await, (ResponseCode::NoError, vec!["10.200.0.2".to_owned()], true));
    assert_eq!(resolve("web.3.", RecordType::A, false).await, (ResponseCode::ServFail, vec![], true));
    assert_eq!(resolve("3.0.200.10.in-addr.arpa.", RecordType::PTR, false).await, (ResponseCode::ServFail, vec![], true));
}
