//! Tests that chunking loses nothing, duplicates nothing and respects the size limit.

use super::*;
use cluster_types::{
    DesiredState, EndpointAffinity, EndpointMode, EndpointView, NetworkId, ServiceId, ServiceNetworkView, ServiceView, TaskAssignment,
    TaskId, TaskSpec, Version, ViewItem, ViewItems, ViewKey, ViewUpdate,
};
use proptest::collection::vec;
use std::sync::Arc;

fn assignment(number: u128, padding: usize) -> Arc<TaskAssignment> {
    let mut spec = TaskSpec::default();
    spec.container.args = vec!["x".repeat(padding)];
    Arc::new(TaskAssignment {
        task: TaskId::from_bits(number),
        service: ServiceId::from_bits(1),
        service_name: "web".into(),
        slot: 1,
        desired: DesiredState::Running,
        spec: Arc::new(spec),
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: std::collections::BTreeMap::new(),
        network_parent: None,
        generations: [].into(),
        replicated: Vec::new(),
        is_autoscaled: false,
    })
}

fn item(number: u128, endpoints: u32) -> Arc<ViewItem> {
    let endpoint = |number: u32| EndpointView { address: number.into(), hostname: format!("web.{number}").into(), replica: None };
    let endpoints = (0..endpoints).map(endpoint).collect();
    let network = ServiceNetworkView { network: NetworkId::from_bits(1), vip: None, containers: None, aliases: Vec::new(), endpoints };
    Arc::new(ViewItem::Service(ServiceView {
        id: ServiceId::from_bits(number),
        name: "web".into(),
        mode: EndpointMode::Vip,
        affinity: EndpointAffinity::None,
        networks: vec![network],
        ports: Vec::new(),
        routes: None,
        groups: None,
    }))
}

fn network(delivery: &SyncUpdate<ViewItem>, version: Version) -> Vec<pb::NetworkPiece> {
    EncodeCache::default().chunks(delivery, None, version)
}

fn view(items: impl IntoIterator<Item = Arc<ViewItem>>) -> ViewItems {
    items.into_iter().map(|item| (cluster_types::SyncItem::key(&*item), item)).collect()
}

#[test]
fn adding_an_endpoint_sends_a_small_delta_encoded_once_for_all_nodes() {
    let (wording, old, new) = (EncodeCache::default(), view([item(1, 10_000)]), view([item(1, 10_001)]));
    let told = |known| wording.chunks(&SyncUpdate::between(&old, &new), known, Version(7)).remove(0).put;
    let (first, second) = (told(Some(&old)), told(Some(&old)));
    assert!(first.len() == 1 && first[0].len() < 100, "{first:?}");
    assert_eq!(first[0].as_ptr(), second[0].as_ptr());
    assert_eq!(told(None).len(), 3, "a node without a previous view gets the full service");
}

#[test]
fn a_packed_endpoint_takes_less_than_seven_bytes() {
    let (old, new) = (view([item(1, 1)]), view([item(1, 10_001)]));
    let pieces = EncodeCache::default().chunks(&SyncUpdate::between(&old, &new), Some(&old), Version(7));
    assert!(pieces.len() == 1 && pieces[0].encoded_len() < 70_000);
}

/// Agents that predate endpoint deltas decode `put` as a list of messages.
#[test]
fn older_agents_can_decode_a_view() {
    #[derive(prost::Message)]
    struct Earlier {
        #[prost(message, repeated, tag = "4")]
        put: Vec<pb::ViewItem>,
    }
    let sent = network(&SyncUpdate::full(&view([item(1, 2)])), Version(7)).remove(0).encode_to_vec();
    assert_eq!(Earlier::decode(sent.as_slice()).unwrap().put, [(&*item(1, 2)).into()]);
}

#[test]
fn an_empty_update_is_sent_only_if_it_is_a_full_set() {
    assert!(assignments(&SyncUpdate::default()).is_empty());
    let empty = assignments(&SyncUpdate { full: true, ..Default::default() });
    assert_eq!(empty, [pb::Assignments { full: true, ..Default::default() }]);
    assert!(network(&SyncUpdate::default(), Version(7)).is_empty());
    let empty = network(&SyncUpdate { full: true, ..Default::default() }, Version(7));
    assert_eq!(empty, [pb::NetworkPiece { full: true, version: 7, ..Default::default() }]);
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(24))]

    #[test]
    fn assignment_chunks_fit_the_size_limit_and_reassemble_into_the_update(
        sizes in vec(0_usize..500_000, 0..12), removed in 0_u128..60_000, full: bool,
    ) {
        let put: Vec<_> = sizes.iter().enumerate().map(|(number, size)| assignment(number as u128, *size)).collect();
        let remove: Vec<_> = (0..removed).map(TaskId::from_bits).collect();
        let pieces = assignments(&SyncUpdate { full, put: put.clone(), remove: remove.clone() });
        for (place, piece) in pieces.iter().enumerate() {
            proptest::prop_assert!(piece.encoded_len() < MAX_MESSAGE_BYTES);
            proptest::prop_assert_eq!(piece.full, full && place == 0);
            proptest::prop_assert_eq!(piece.more, place + 1 < pieces.len());
        }
        let tasks: Vec<_> = pieces.iter().flat_map(|piece| &piece.put).map(|task| task.task.clone()).collect();
        proptest::prop_assert_eq!(tasks, put.iter().map(|task| task.task.to_string()).collect::<Vec<_>>());
        let gone: Vec<_> = pieces.iter().flat_map(|piece| piece.remove.clone()).collect();
        proptest::prop_assert_eq!(gone, remove.iter().map(ToString::to_string).collect::<Vec<_>>());
    }

    #[test]
    fn view_chunks_fit_the_size_limit_and_reassemble_into_the_view(
        sizes in vec(proptest::prop_oneof![3 => 0_u32..8_000, 1 => 8_000_u32..60_000], 0..6), removed in 0_u128..40_000, full: bool, version: u64,
        had in 0_u32..20_000,
    ) {
        let put: Vec<_> = sizes.iter().enumerate().map(|(number, endpoints)| item(1_000_000 + number as u128, *endpoints)).collect();
        let remove: Vec<_> = (0..removed).map(|number| ViewKey::Service(ServiceId::from_bits(number))).collect();
        let delivery = SyncUpdate { full, put, remove };
        let mut items = view((0..8).map(|number| item(number, 1)).chain([item(1_000_000, had)]));
        let mut wanted = items.clone();
        delivery.apply(&mut wanted);
        let cache = EncodeCache::default();
        let pieces = cache.chunks(&delivery, Some(&items).filter(|_| !full), Version(version));
        for (place, piece) in pieces.iter().enumerate() {
            proptest::prop_assert!(piece.encoded_len() < MAX_MESSAGE_BYTES);
            proptest::prop_assert_eq!((piece.full, piece.version), (full && place == 0, version));
            proptest::prop_assert_eq!(piece.more, place + 1 < pieces.len());
        }
        let mut gathered = ViewUpdate::default();
        for piece in pieces {
            let more = piece.more;
            gathered.accumulate(piece.try_into().unwrap(), more).into_iter().for_each(|whole| whole.apply(&mut items).unwrap());
        }
        proptest::prop_assert_eq!(items, wanted);
    }
}
