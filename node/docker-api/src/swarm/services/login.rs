//! `--with-registry-auth`. Docker keeps credentials with each service; a cluster is one user to each registry.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_api::pb;
use cluster_client::{Client, Failure, answer, request_id};
use cluster_image::IDENTITY_TOKEN;
use cluster_types::{ImageRef, Named};
use serde_json::Value;

use crate::swarm::fields;

/// Makes the credentials of a header the cluster's for the registry of an image, unless it is somebody else there. Gives a warning.
pub(super) async fn keep(client: &Client, header: &str, image: &str) -> Option<String> {
    let given: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header.trim_end_matches('=')).ok()?).ok()?;
    let registry = image.parse::<ImageRef>().ok()?.registry;
    let read = fields::read(&given, |given| ["username", "password", "identitytoken", "registrytoken"].map(|key| given.get::<String>(key)));
    let kept = match read.ok()?.made {
        [_, _, token, _] if !token.is_empty() => set(client, &registry, IDENTITY_TOKEN.to_owned(), token).await,
        [user, password, ..] if !password.is_empty() => set(client, &registry, user, password).await,
        all if all.concat().is_empty() => return None,
        _ => Err(Failure::usage("they have no password")),
    };
    kept.unwrap_or_else(|why| Some(format!("the credentials for {registry} are not kept: {why}; see `cluster login`")))
}

async fn set(client: &Client, registry: &str, user: String, password: String) -> Result<Option<String>, Failure> {
    let logins = client.read(client.images().list_logins(pb::ListNamedRequest::default())).await?.items;
    let known = logins.into_iter().find(|login| login.name == registry).map(Named::try_from).transpose()?;
    if let Some(other) = known.as_ref().and_then(|known| known.content.login()).filter(|login| login.user != user) {
        // The helper supplies fresh credentials by itself.
        if other.helper.is_some() {
            return Ok(None);
        }
        return Err(Failure::usage(format!("the cluster is {} there, and stays that", other.user)));
    }
    let news = format!("the cluster is {user} at {registry} from now on, for all its services; `cluster logout {registry}` ends that");
    let request = pb::SetLoginRequest { registry: registry.to_owned(), user, password, request_id: request_id(), helper: String::new() };
    answer(client.images().set_login(request)).await?;
    Ok(known.is_none().then_some(news))
}
