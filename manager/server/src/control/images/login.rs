//! The cluster's credentials for external registries. Credentials are verified before they are
//! stored, and only managers can read the password.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::{Change, Meta, Named, NamedContent, NamedKind, Object, RegistryCredentials};

use crate::control::caller::Requester;
use crate::control::named::reject_problems;
use crate::core::Core;
use crate::request::IdempotencyKey;

/// Verifies and stores credentials, replacing any earlier ones for the registry. Returns the token
/// server that was used to verify them, if any.
pub(super) async fn set(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::SetLoginRequest,
) -> Result<Option<String>, ApiError> {
    let pb::SetLoginRequest { registry, user, password, helper, .. } = request;
    let helper = Some(helper).filter(|helper| !helper.is_empty());
    by.authorize_host_access(helper.as_ref().map(|_| "setting a credential helper runs a program on the managers' hosts".to_owned()))?;
    let view = core.read_current().await?;
    let known = view.named_by_name(NamedKind::Credentials, &registry).cloned();
    let login = RegistryCredentials { user: user.clone(), password: password.into_bytes().into(), helper, token_server: None };
    let content = NamedContent::Login(login.clone());
    let id = known.as_ref().map_or_else(|| key.object_id(), |known| known.id);
    let named =
        Named { meta: Meta::default(), id, name: registry.clone(), labels: BTreeMap::new(), author: by.author(String::new())?, content };
    reject_problems(validate::named(&named))?;
    let token_server = match &core.tags {
        Some(registries) => registries.verify_login(&registry, &login).await.map_err(|reason| login_failed(&registry, &reason))?,
        None => None,
    };
    let content = NamedContent::Login(RegistryCredentials { token_server: token_server.clone(), ..login.clone() });
    let object = Object::Named(Arc::new(Named { content, ..named }));
    let change = match known {
        Some(known) => Change::Update { object, expect: known.meta.version },
        None => Change::Create(object),
    };
    core.propose(key, vec![change]).await?;
    tracing::info!(target: "audit", method = "SetLogin", caller = %by, registry, user, helper = login.helper, "images");
    Ok(token_server)
}

fn login_failed(registry: &str, reason: &str) -> ApiError {
    ApiError::new(ApiErrorKind::Precondition, code::IMAGE, format!("failed to log in to {registry}: {reason}"))
}

/// Returns the credentials for a registry, including the password. The response is empty if there
/// are none.
pub(super) fn find(view: &View, registry: &str) -> pb::FindLoginResponse {
    let named = view.named_by_name(NamedKind::Credentials, registry);
    let login = named.and_then(|named| named.content.login());
    login.map_or_else(pb::FindLoginResponse::default, |login| pb::FindLoginResponse {
        user: login.user.clone(),
        password: String::from_utf8_lossy(login.password.bytes()).into_owned(),
        helper: login.helper.clone().unwrap_or_default(),
        token_server: login.token_server.clone().unwrap_or_default(),
    })
}
