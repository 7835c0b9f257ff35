//! The calls of this noun.

use crate::endpoints::{Endpoint, endpoints};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {};
pub(crate) async fn list(_: &crate::Engine) -> Result<Vec<serde_json::Value>, crate::wire::Fault> {
    Ok(Vec::new())
}
