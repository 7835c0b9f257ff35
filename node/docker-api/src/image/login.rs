//! Parses the registry credentials that a client sends. They are used for that request only and
//! never stored. Without them, the credentials from `cluster login` are used.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_image::{Credentials, IDENTITY_TOKEN};
use cluster_types::DEFAULT_REGISTRY;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::image_error;
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

/// Docker's auth configuration. Clients differ in capitalization, and send null for missing fields.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct RegistryAuth {
    #[serde(alias = "Username")]
    username: Option<String>,
    #[serde(alias = "Password")]
    password: Option<String>,
    /// `username:password` in base64.
    auth: Option<String>,
    #[serde(alias = "ServerAddress")]
    serveraddress: Option<String>,
    #[serde(alias = "IdentityToken")]
    identitytoken: Option<String>,
    #[serde(alias = "RegistryToken")]
    registrytoken: Option<String>,
}

impl RegistryAuth {
    /// Returns the credentials of a pull or push request.
    pub(super) fn from_request(call: &Call) -> Result<Option<Credentials>, ApiError> {
        header::<Self>(call, "X-Registry-Auth")?.credentials()
    }

    /// Returns the credentials of a build request, by registry.
    pub(super) fn from_build_request(call: &Call) -> Result<BTreeMap<String, Self>, ApiError> {
        let all: BTreeMap<String, Self> = header(call, "X-Registry-Config")?;
        Ok(all.into_iter().map(|(address, login)| (registry(&address), login)).collect())
    }

    pub(super) fn credentials(&self) -> Result<Option<Credentials>, ApiError> {
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        let joined = || {
            let text = String::from_utf8(decode(self.auth.as_ref()?)?).ok()?;
            text.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned()))
        };
        // Prefer the identity token, because after `az acr login` the client sends it together with
        // a placeholder user and an empty password.
        let token = given(&self.identitytoken).map(|token| (IDENTITY_TOKEN.to_owned(), token));
        match token.or_else(|| given(&self.username).zip(given(&self.password))).or_else(joined) {
            None if given(&self.registrytoken).is_some() => Err(no_bearer_tokens()),
            credentials => Ok(credentials),
        }
    }
}

fn no_bearer_tokens() -> ApiError {
    ApiError::not_implemented("registry bearer tokens are not supported; run `docker login` with a password or an access token")
}

/// Checks credentials against a registry for `docker login`.
pub(super) async fn check(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let login: RegistryAuth = call.json().await?;
    let credentials = login.credentials()?.ok_or_else(|| ApiError::bad_request("a user name and password are required"))?;
    let registry = registry(login.serveraddress.as_deref().unwrap_or_default());
    engine.image_store()?.check_login(&registry, credentials).await.map_err(|error| match error {
        cluster_image::ImageError::NotAuthorized { reason, .. } => {
            ApiError::new(http::StatusCode::UNAUTHORIZED, format!("login attempt to {registry} failed: {reason}"))
        }
        error => image_error(error),
    })?;
    reply::json(&json!({ "Status": "Login Succeeded", "IdentityToken": "" }))
}

fn header<T: DeserializeOwned + Default>(call: &Call, name: &str) -> Result<T, ApiError> {
    let read = decode(call.header(name)).and_then(|bytes| if bytes.is_empty() { Some(None) } else { serde_json::from_slice(&bytes).ok() });
    Ok(read.ok_or_else(|| ApiError::bad_request(format!("invalid {name} header: expected base64-encoded JSON")))?.unwrap_or_default())
}

/// Decodes standard or URL-safe base64.
fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_")).ok()
}

/// Converts a server address to the registry name that is used in image references.
fn registry(address: &str) -> String {
    let host = address.split_once("://").map_or(address, |(_, rest)| rest).split('/').next().unwrap_or_default();
    let is_default = matches!(host.strip_suffix(DEFAULT_REGISTRY), Some("index." | "registry-1."));
    if host.is_empty() || is_default { DEFAULT_REGISTRY } else { host }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_credentials_are_parsed_in_several_formats() {
        let read = |text| serde_json::from_str::<RegistryAuth>(text).unwrap().credentials();
        let both = Ok(Some(("a".to_owned(), "b:c".to_owned())));
        assert_eq!([r#"{"Username":"a","password":"b:c","email":null}"#, r#"{"auth":"YTpiOmM="}"#].map(read), [both.clone(), both]);
        assert_eq!((read("{}"), read(r#"{"registrytoken":"t"}"#)), (Ok(None), Err(no_bearer_tokens())));
        assert_eq!(read(r#"{"auth":"MDo=","identitytoken":"t"}"#), Ok(Some((IDENTITY_TOKEN.to_owned(), "t".to_owned()))));
        assert_eq!(registry(&format!("https://index.{DEFAULT_REGISTRY}/v1/")), registry(""));
        assert_eq!(registry("a.example:5000"), "a.example:5000");
    }
}
