//! Models changes of the route settings.

use std::sync::Arc;

use cluster_decide::queries::routes::routing;
use cluster_state::View;
use cluster_types::route::Maintenance;
use cluster_types::{Change, Named, NamedContent, NamedKind, Object, RequestId, RoutingConfig};

/// Returns the changes that turn the only maintenance page on or off.
pub(super) fn switch_page(view: &View, key: RequestId, host: &str, is_on: bool) -> Result<Vec<Change>, String> {
    let page = Maintenance { scope: host.parse()?, page: String::new(), is_on, allowed: Vec::new() };
    let content = NamedContent::Routing(RoutingConfig { maintenance: vec![page], ..routing(view).clone() });
    let Some(stored) = view.named_by_name(NamedKind::Routing, RoutingConfig::NAME) else {
        return Ok(super::create_named(key, RoutingConfig::NAME, content));
    };
    Ok(vec![Change::Update { object: Object::Named(Arc::new(Named { content, ..Named::clone(stored) })), expect: stored.meta.version }])
}
