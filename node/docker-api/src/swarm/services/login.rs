//! Implements `--with-registry-auth`. Docker stores credentials per service, whereas the cluster
//! stores one login per registry.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_image::IDENTITY_TOKEN;
use cluster_types::{ImageRef, Named};
use serde_json::Value;

use crate::swarm::fields;

/// Stores the credentials in `header` for the image's registry, unless the cluster is logged in
/// there as another user. Returns a warning for the client, if any.
pub(super) async fn store_credentials(client: &Client, header: &str, image: &str) -> Option<String> {
    let given: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header.trim_end_matches('=')).ok()?).ok()?;
    let registry = image.parse::<ImageRef>().ok()?.registry;
    let read = fields::read(&given, |given| ["username", "password", "identitytoken", "registrytoken"].map(|key| given.get::<String>(key)));
    let kept = match read.ok()?.made {
        [_, _, token, _] if !token.is_empty() => set(client, &registry, IDENTITY_TOKEN.to_owned(), token).await,
        [user, password, ..] if !password.is_empty() => set(client, &registry, user, password).await,
        all if all.concat().is_empty() => return None,
        _ => Err(Failure::usage("no password was provided")),
    };
    kept.unwrap_or_else(|why| Some(format!("the credentials for {registry} were not stored: {why}; see `cluster login`")))
}

async fn set(client: &Client, registry: &str, user: String, password: String) -> Result<Option<String>, Failure> {
    let logins = client.read(client.images().list_logins(pb::ListNamedRequest::default())).await?.items;
    let known = logins.into_iter().find(|login| login.name == registry).map(Named::try_from).transpose()?;
    if let Some(other) = known.as_ref().and_then(|known| known.content.login()).filter(|login| login.user != user) {
        // If the cluster logs in with a credential helper, keep that login without a warning,
        // because the helper already provides fresh credentials.
        if other.helper.is_some() {
            return Ok(None);
        }
        return Err(Failure::usage(format!("the cluster is already logged in as {}", other.user)));
    }
    let news =
        format!("the cluster is now logged in to {registry} as {user} for all services; to undo this, run `cluster logout {registry}`");
    let request = pb::SetLoginRequest { registry: registry.to_owned(), user, password, request_id: request_id(), helper: String::new() };
    call_with_timeout(client.images().set_login(request)).await?;
    Ok(known.is_none().then_some(news))
}
