//! OpenID Connect's authorization code flow with PKCE. The page keeps the state and the verifier between
//! the two steps, so any replica can finish a login.

mod grant;

use std::error::Error;
use std::fmt::Display;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use cluster_client::Failure;
use cluster_types::AccessLevel;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation};
use reqwest::{RequestBuilder, Url};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) use self::grant::Grant;
use super::error::denied;
use super::login::random_secret;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The settings for single sign-on.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OidcSettings {
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    pub(crate) client_secret: String,
    pub(crate) ca: Option<String>,
    pub(crate) grants: Vec<Grant>,
    /// The operator token that creates a token for each login.
    pub(crate) issuing_token: String,
}

#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: String,
}

/// A provider whose endpoints are known.
pub(crate) struct Provider<'a> {
    settings: &'a OidcSettings,
    http: reqwest::Client,
    metadata: Metadata,
}

impl OidcSettings {
    pub(crate) async fn discover(&self) -> Result<Provider<'_>, Failure> {
        let tls = cluster_trust::client_config(self.ca.as_deref()).await.map_err(unusable)?;
        let builder = reqwest::Client::builder().https_only(true).timeout(TIMEOUT).redirect(reqwest::redirect::Policy::none());
        let (http, issuer) = (builder.tls_backend_preconfigured(tls).build().map_err(unusable)?, self.issuer.trim_end_matches('/'));
        let metadata: Metadata = fetch(http.get(format!("{issuer}/.well-known/openid-configuration"))).await?;
        if metadata.issuer.trim_end_matches('/') != issuer || !metadata.authorization_endpoint.starts_with("https://") {
            return Err(unusable(format!("it calls itself {}, with the login page {}", metadata.issuer, metadata.authorization_endpoint)));
        }
        Ok(Provider { settings: self, http, metadata })
    }
}

impl Provider<'_> {
    /// Returns the URL of the provider's login page, and what the page must keep until it returns.
    pub(super) fn start(&self, redirect_uri: &str) -> Result<Value, Failure> {
        let (state, verifier) = (random_secret(), random_secret());
        let has_groups = self.metadata.scopes_supported.iter().any(|scope| scope == "groups");
        let parameters = [
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", if has_groups { "openid email profile groups" } else { "openid email profile" }),
            ("state", &state),
            ("nonce", &nonce(&verifier)),
            ("code_challenge", &hash(&verifier)),
            ("code_challenge_method", "S256"),
        ];
        let url = Url::parse_with_params(&self.metadata.authorization_endpoint, parameters).map_err(unusable)?;
        Ok(json!({ "URL": url.as_str(), "State": state, "Verifier": verifier }))
    }

    /// Exchanges a code, and returns the person's name and role.
    pub(super) async fn finish(&self, redirect_uri: &str, code: &str, verifier: &str) -> Result<(String, AccessLevel), Failure> {
        let Self { settings, http, metadata } = self;
        let fields = [("grant_type", "authorization_code"), ("code", code), ("redirect_uri", redirect_uri), ("code_verifier", verifier)];
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let [id, secret] =
            [&settings.client_id, &settings.client_secret].map(|text| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes())));
        let request =
            http.post(&metadata.token_endpoint).basic_auth(id, Some(secret)).header("content-type", "application/x-www-form-urlencoded");
        let tokens: Tokens = fetch(request.body(body)).await?;
        let keys = fetch(http.get(&metadata.jwks_uri)).await?;
        let verified = verify(&tokens.id_token, &keys, (&metadata.issuer, &settings.client_id), verifier);
        let mut claims = vec![verified.map_err(|reason| denied(format!("the provider's ID token is not valid: {reason}")))?];
        // Some providers put the address and the groups only here.
        if let Some(endpoint) = &metadata.userinfo_endpoint {
            let more: Value = fetch(http.get(endpoint).bearer_auth(&tokens.access_token)).await?;
            claims.extend((more["sub"] == claims[0]["sub"]).then_some(more));
        }
        grant::identify(&settings.grants, &claims)
    }
}

/// Returns the claims of an ID token that the provider has signed for this client and this login.
fn verify(token: &str, keys: &Value, (issuer, client_id): (&str, &str), verifier: &str) -> Result<Value, Box<dyn Error + Send + Sync>> {
    let header = jsonwebtoken::decode_header(token)?;
    let keys = keys["keys"].as_array().into_iter().flatten().filter_map(|key| Jwk::deserialize(key).ok());
    let keys = keys.filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
    let key = keys
        .filter_map(|key| DecodingKey::from_jwk(&key).ok())
        .find(|key| key.family() != AlgorithmFamily::Hmac)
        .ok_or("its key is unknown")?;
    let mut validation = Validation::new_for_family(key.family());
    validation.set_issuer(&[issuer]);
    validation.set_audience(&[client_id]);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    let claims: Value = jsonwebtoken::decode(token, &key, &validation)?.claims;
    if claims["nonce"] != nonce(verifier) || claims.get("azp").is_some_and(|party| party != client_id) {
        return Err("it belongs to another login".into());
    }
    Ok(claims)
}

fn hash(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

fn nonce(verifier: &str) -> String {
    hash(&format!("nonce {verifier}"))
}

async fn fetch<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, Failure> {
    let failed = |error: reqwest::Error| unusable(cluster_trust::root_cause(&error));
    let (mut response, mut body) = (request.send().await.and_then(reqwest::Response::error_for_status).map_err(failed)?, Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend(chunk);
        if body.len() > MAX_RESPONSE_BYTES {
            return Err(unusable("its response is larger than 1 MiB"));
        }
    }
    serde_json::from_slice(&body).map_err(unusable)
}

fn unusable(reason: impl Display) -> Failure {
    Failure::usage(format!("the identity provider cannot be used: {reason}"))
        .fix("check its https:// URL, its certificate, and the client ID and secret")
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};

    use super::*;

    #[test]
    fn an_id_token_must_be_signed_for_this_client_and_this_login() {
        let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let [provider, stranger] = [1, 2].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
        let keys = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": encode(provider.public_key().as_ref()) }] });
        let is_accepted = |signer: &Ed25519KeyPair, algorithm: &str, (claim, value): (&str, Value)| {
            let mut claims = json!({ "iss": "issuer", "aud": "client", "sub": "1", "exp": u32::MAX, "nonce": nonce("verifier") });
            claims[claim] = value;
            let signed = [json!({ "alg": algorithm }), claims].map(|part| encode(part.to_string().as_bytes())).join(".");
            verify(&format!("{signed}.{}", encode(signer.sign(signed.as_bytes()).as_ref())), &keys, ("issuer", "client"), "verifier")
                .is_ok()
        };
        let signers = [(&provider, "EdDSA"), (&stranger, "EdDSA"), (&provider, "none"), (&provider, "HS256")];
        assert_eq!(
            signers.map(|(signer, algorithm)| is_accepted(signer, algorithm, ("azp", json!("client")))),
            [true, false, false, false]
        );
        for change in
            ["iss", "aud", "nonce", "azp"].map(|claim| (claim, json!("other"))).into_iter().chain([("exp", json!(1)), ("aud", Value::Null)])
        {
            assert!(!is_accepted(&provider, "EdDSA", change.clone()), "{change:?}");
        }
    }
}
