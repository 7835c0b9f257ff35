//! The calls of this noun.

use crate::endpoints::{Endpoint, endpoints};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {};
pub(crate) async fn info(_: &crate::Engine) -> serde_json::Value {
    serde_json::json!({"LocalNodeState": "inactive"})
}
pub(crate) async fn state(_: &crate::Engine) -> &'static str {
    "inactive"
}
pub(crate) mod networks {
    use crate::{Engine, wire::Fault};
    use serde_json::Value;
    pub(crate) async fn list(_: &Engine) -> Result<Vec<Value>, Fault> {
        Ok(Vec::new())
    }
    pub(crate) async fn create(_: &Engine, _: &Value) -> Result<String, Fault> {
        Err(Fault::refused("not yet"))
    }
    pub(crate) async fn remove(_: &Engine, _: &str) -> Result<(), Fault> {
        Err(Fault::refused("not yet"))
    }
}
pub(crate) mod events {
    pub(crate) async fn follow(
        _: &crate::Engine,
        _: Option<u64>,
        _: Option<u64>,
    ) -> futures::stream::BoxStream<'static, std::sync::Arc<serde_json::Value>> {
        Box::pin(futures::stream::empty())
    }
}
