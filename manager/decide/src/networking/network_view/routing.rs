//! The data that routers need besides services: global route settings, ACME challenge responses and
//! certificates.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Event, FileContent, NamedContent, Node, Object, RoutingView, SyncSet, ViewItem};

use crate::networking::certificates;
use crate::queries::routes::{self, are_changed_by};

/// The maximum number of ACME challenges served; the newest are kept. Orders accumulate while an
/// ACME server is failing, and all challenges must fit in one message.
const MAX_CHALLENGES: usize = 500;

/// The routing settings, challenge responses and certificates, built once for all nodes.
#[derive(Debug, Clone, Default)]
pub(super) struct RouterData {
    /// The view item with the routing settings and challenges. It is `None` if all values are the
    /// defaults.
    item: Option<Arc<ViewItem>>,
    certificates: Arc<SyncSet<FileContent>>,
}

impl RouterData {
    pub(super) fn of(view: &View) -> Self {
        let mut open: Vec<_> =
            certificates::all(view).filter_map(|(named, it)| Some((named.meta.version, &named.name, it.key_authorization()?))).collect();
        open.sort_unstable();
        let challenges = open.into_iter().rev().take(MAX_CHALLENGES).map(|(_, name, answer)| (name.clone(), answer.clone())).collect();
        let item = RoutingView { routing: routes::routing(view).clone(), challenges, is_off: false };
        let item = (item != RoutingView::default()).then(|| Arc::new(ViewItem::Routing(item)));
        Self { item, certificates: Arc::new(certificates::served(view)) }
    }

    pub(super) fn item(&self, node: &Node) -> Option<Arc<ViewItem>> {
        if is_off(node) {
            Some(Arc::new(ViewItem::Routing(RoutingView { is_off: true, ..RoutingView::default() })))
        } else {
            self.item.clone()
        }
    }

    pub(super) fn certificates(&self, node: &Node) -> Arc<SyncSet<FileContent>> {
        if node.spec.serves_routes() { Arc::clone(&self.certificates) } else { Arc::default() }
    }
}

pub(super) fn is_off(node: &Node) -> bool {
    !node.spec.serves_routes()
}

/// Returns whether an event changes the router data.
pub(super) fn is_changed_by(event: &Event) -> bool {
    let both = [event.before.as_ref(), event.after()];
    let [before, after] = both.map(|object| {
        let certificate = object.and_then(Object::object).and_then(|named| named.content.certificate());
        (certificate.and_then(|it| it.key_authorization()), certificate.and_then(|it| Some(&it.issued.as_ref()?.bundle)))
    });
    let is_routing = event.object.object().is_some_and(|named| matches!(named.content, NamedContent::Routing(_)));
    before != after || is_routing || are_changed_by(event)
}
