//! OpenID Connect's authorization code flow with PKCE. The page keeps the state and the verifier between
//! the two steps, so any replica can finish a login.

mod grant;
mod response;

use std::error::Error;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use cluster_client::Failure;
use cluster_types::AccessLevel;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::grant::GOOGLE_ISSUER;
pub(crate) use self::grant::Grant;
use self::response::{Response, fetch, receive, unusable};
use super::error::denied;
use super::login::random_secret;
use crate::print;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The settings for single sign-on.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OidcSettings {
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    pub(crate) client_secret: String,
    pub(crate) ca: Option<String>,
    pub(crate) grants: Vec<Grant>,
    /// The claim that lists a person's groups, unless it is `groups`.
    #[serde(default)]
    pub(crate) groups_claim: Option<String>,
    /// The scopes to request beside `openid`, unless they are the usual ones.
    #[serde(default)]
    pub(crate) scopes: Vec<String>,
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
    /// Returns the scopes to request. Keycloak also advertises scopes that this client may not request, so `groups`
    /// is requested only if a role depends on it.
    fn scope(&self, supported: &[String]) -> String {
        let needs_groups = self.groups_claim.is_none() && self.grants.iter().any(Grant::is_for_group);
        match self.scopes.as_slice() {
            [] if needs_groups && supported.iter().any(|scope| scope == "groups") => "openid email profile groups".to_owned(),
            [] => "openid email profile".to_owned(),
            scopes => scopes.iter().filter(|scope| *scope != "openid").fold("openid".to_owned(), |all, scope| all + " " + scope),
        }
    }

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
        let parameters = [
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &self.settings.scope(&self.metadata.scopes_supported)),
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
        let tokens = self.exchange(&fields).await?;
        let keys = fetch(http.get(&metadata.jwks_uri)).await?;
        let verified = verify(&tokens.id_token, (&keys, &settings.client_secret), (&metadata.issuer, &settings.client_id), verifier);
        let claims = verified.map_err(|reason| denied(format!("the provider's ID token is not valid: {reason}")))?;
        self.identify(claims, &tokens.access_token).await
    }

    /// Adds the claims of the userinfo endpoint, because some providers put the address and the groups only there.
    /// That endpoint may be unreachable or refuse the token, which matters only if the ID token gives no role.
    async fn identify(&self, claims: Value, access_token: &str) -> Result<(String, AccessLevel), Failure> {
        let identify =
            |all: &[Value]| grant::identify(&self.settings.grants, all, self.settings.groups_claim.as_deref().unwrap_or("groups"));
        let Some(endpoint) = &self.metadata.userinfo_endpoint else { return identify(&[claims]) };
        match receive(self.http.get(endpoint).bearer_auth(access_token)).await.and_then(|response| response.parse::<Value>(&[access_token]))
        {
            Ok(more) if more["sub"] == claims["sub"] => identify(&[claims, more]),
            Ok(_) => identify(&[claims]),
            Err(failure) => {
                print::status(&format!("a login has only the claims of its ID token, because {}", failure.what));
                identify(&[claims]).map_err(|refusal| denied(format!("{}; {}", refusal.what, failure.what)))
            }
        }
    }

    /// Returns the reason if the provider refuses the client's credentials, which it checks even for an invalid code.
    pub(crate) async fn client_refusal(&self, redirect_uri: &str) -> Option<Failure> {
        let fields = [("grant_type", "authorization_code"), ("code", "credentials-check"), ("redirect_uri", redirect_uri)];
        let response = self.request_tokens(&fields).await.ok().filter(Response::refuses_client)?;
        response.parse::<Tokens>(&[&self.settings.client_secret]).err()
    }

    async fn exchange(&self, fields: &[(&str, &str)]) -> Result<Tokens, Failure> {
        self.request_tokens(fields).await?.parse(&[&self.settings.client_secret])
    }

    /// A client is registered for sending its secret either in a header or in the body, and the provider's metadata
    /// does not say which.
    async fn request_tokens(&self, fields: &[(&str, &str)]) -> Result<Response, Failure> {
        let (id, secret) = (self.settings.client_id.as_str(), self.settings.client_secret.as_str());
        let encode = |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
        let request = |more: &[(&str, &str)]| {
            let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields.iter().chain(more)).finish();
            self.http.post(&self.metadata.token_endpoint).header("content-type", "application/x-www-form-urlencoded").body(body)
        };
        let mut response = receive(request(&[]).basic_auth(encode(id), Some(encode(secret)))).await?;
        if response.refuses_client() {
            response = receive(request(&[("client_id", id), ("client_secret", secret)])).await?;
        }
        Ok(response)
    }
}

/// Returns the claims of an ID token that the provider has signed for this client and this login.
fn verify(
    token: &str,
    (keys, secret): (&Value, &str),
    (issuer, client_id): (&str, &str),
    verifier: &str,
) -> Result<Value, Box<dyn Error + Send + Sync>> {
    let header = jsonwebtoken::decode_header(token)?;
    let keys = keys["keys"].as_array().into_iter().flatten().filter_map(|key| Jwk::deserialize(key).ok());
    let keys = keys.filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
    let mut published = keys.filter_map(|key| DecodingKey::from_jwk(&key).ok()).filter(|key| key.family() != AlgorithmFamily::Hmac);
    // Only the client's secret can be the key of an HMAC, because anybody can read the published keys.
    let is_symmetric = AlgorithmFamily::Hmac.algorithms().contains(&header.alg);
    let key = if is_symmetric { DecodingKey::from_secret(secret.as_bytes())? } else { published.next().ok_or("its key is unknown")? };
    let mut validation = Validation::new_for_family(key.family());
    // Google's tokens may name it without the scheme.
    validation.set_issuer(&[issuer, issuer.strip_prefix("https://").filter(|host| *host == GOOGLE_ISSUER).unwrap_or(issuer)]);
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
            verify(
                &format!("{signed}.{}", encode(signer.sign(signed.as_bytes()).as_ref())),
                (&keys, "secret"),
                ("issuer", "client"),
                "verifier",
            )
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

    #[test]
    fn an_id_token_may_be_signed_with_the_secret_of_the_client_but_not_with_a_published_key() {
        let keys = json!({ "keys": [{ "kty": "oct", "k": BASE64_URL_SAFE_NO_PAD.encode("published") }] });
        let claims = json!({ "iss": "issuer", "aud": "client", "sub": "1", "exp": u32::MAX, "nonce": nonce("verifier") });
        let is_accepted = |(key, secret): (&str, &str)| {
            let token =
                jsonwebtoken::encode(&Default::default(), &claims, &jsonwebtoken::EncodingKey::from_secret(key.as_bytes()).unwrap());
            verify(&token.unwrap(), (&keys, secret), ("issuer", "client"), "verifier").is_ok()
        };
        assert_eq!([("secret", "secret"), ("published", "secret"), ("published", "")].map(is_accepted), [true, false, false]);
    }

    #[test]
    fn only_google_may_name_itself_without_the_scheme() {
        let is_accepted = |host: &str| {
            let claims = json!({ "iss": host, "aud": "client", "sub": "1", "exp": u32::MAX, "nonce": nonce("verifier") });
            let token = jsonwebtoken::encode(&Default::default(), &claims, &jsonwebtoken::EncodingKey::from_secret(b"secret").unwrap());
            verify(&token.unwrap(), (&Value::Null, "secret"), (&format!("https://{host}"), "client"), "verifier").is_ok()
        };
        assert_eq!(["accounts.google.com", "id.test"].map(is_accepted), [true, false]);
    }

    #[test]
    fn the_scope_for_groups_is_requested_only_if_a_role_needs_it() {
        let scope = |grant: &str, scopes: &[&str]| {
            let (grants, scopes) = (vec![grant.parse().unwrap()], scopes.iter().map(ToString::to_string).collect());
            OidcSettings { grants, scopes, ..OidcSettings::default() }.scope(&["groups".to_owned()])
        };
        assert_eq!(scope("domain:a.test=read", &[]), "openid email profile");
        assert_eq!(scope("group:ops=read", &[]), "openid email profile groups");
        assert_eq!(scope("group:ops=read", &["email", "openid", "teams"]), "openid email teams");
    }

    async fn provider<'a>(settings: &'a OidcSettings, url: &str) -> Provider<'a> {
        let metadata =
            json!({ "issuer": url, "authorization_endpoint": url, "token_endpoint": url, "jwks_uri": url, "userinfo_endpoint": url });
        let tls = cluster_trust::client_config(None).await.unwrap();
        let http = reqwest::Client::builder().no_proxy().tls_backend_preconfigured(tls).build().unwrap();
        Provider { settings, http, metadata: serde_json::from_value(metadata).unwrap() }
    }

    #[tokio::test]
    async fn a_failing_userinfo_endpoint_matters_only_without_a_role() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/userinfo", listener.local_addr().unwrap());
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        let settings = OidcSettings { grants: vec!["group:ops=deploy".parse().unwrap()], ..OidcSettings::default() };
        let provider = provider(&settings, &url).await;
        let identify = async |group: &str| provider.identify(json!({ "sub": "ann", "groups": [group] }), "token").await;
        assert_eq!(identify("ops").await.unwrap().1, AccessLevel::Deploy);
        let what = identify("/ops").await.unwrap_err().what.clone();
        assert!(
            what.starts_with(r#"ann has no role in this cluster, and the claim `groups` is ["/ops"]; "#) && what.contains(&url),
            "{what}"
        );
    }

    #[tokio::test]
    async fn a_secret_that_is_refused_in_the_header_is_sent_in_the_body() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let respond = async |status: u16, body: &str| {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !String::from_utf8_lossy(&request).contains("code=7") {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
            ["authorization: Basic", "client_secret=key"].map(|part| String::from_utf8_lossy(&request).contains(part))
        };
        let server =
            async { [respond(400, r#"{"error":"invalid_client"}"#).await, respond(200, r#"{"id_token":"a","access_token":"b"}"#).await] };
        let url = format!("http://{}", listener.local_addr().unwrap());
        let settings = OidcSettings { client_secret: "key".to_owned(), ..OidcSettings::default() };
        let provider = provider(&settings, &url).await;
        let (tokens, requests) = tokio::join!(provider.exchange(&[("code", "7")]), server);
        assert_eq!((tokens.unwrap().id_token.as_str(), requests), ("a", [[true, false], [false, true]]));
    }
}
