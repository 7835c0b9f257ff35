//! Responds to a registry's authentication challenges, and decides which servers may receive the
//! password.
//!
//! A registry cannot direct the password to an arbitrary host. The token server must be in the
//! registry's domain, well known, configured, or accepted at login. The rules are listed in
//! docs/decisions/0003-custom-registry-client.md.

use std::sync::PoisonError;

use cluster_types::DEFAULT_REGISTRY;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Method, RequestBuilder, Response, Url};
use serde::Deserialize;

use super::{MAX_REDIRECTS, Registry};
use crate::error::ImageError;
use crate::pull::challenge::{self, Bearer, Challenge};
use crate::pull::client::{authority, is_insecure};
use crate::pull::retry::Failure;
use crate::pull::{Credentials, IDENTITY_TOKEN, StoredLogin};

/// The maximum size of a token server's response.
const MAX_TOKEN_BYTES: u64 = 1 << 20;

/// Public registries and their token servers.
const KNOWN_TOKEN_SERVERS: [(&str, &str); 2] =
    [(DEFAULT_REGISTRY, "auth.docker.io"), ("registry.digitalocean.com", "api.digitalocean.com")];

/// The authorization that is sent with a request.
#[derive(Clone)]
pub(super) enum Authorization {
    Basic(Credentials),
    /// The whole header value, marked as sensitive.
    Bearer(HeaderValue),
}

#[derive(Deserialize)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
}

impl Registry {
    /// Creates a request with the cached authorization for the URL's origin, if any.
    pub(super) fn authorized(&self, method: Method, url: Url) -> RequestBuilder {
        let known = self.authorizations.lock().unwrap_or_else(PoisonError::into_inner).get(&url.origin().ascii_serialization()).cloned();
        let request = self.client.request(method, url);
        match known {
            None => request,
            Some(Authorization::Basic((user, password))) => request.basic_auth(user, Some(password)),
            Some(Authorization::Bearer(token)) => request.header(AUTHORIZATION, token),
        }
    }

    /// Obtains the authorization that a 401 response from `url` requires. A redirect target only
    /// gets an anonymous token.
    pub(super) async fn authorize(&self, url: &Url, headers: &HeaderMap) -> Result<(), Failure> {
        let headers = headers.get_all(WWW_AUTHENTICATE).iter();
        let challenges: Vec<_> = headers.filter_map(|header| challenge::parse(header.to_str().ok()?)).collect();
        let bearer = challenges.iter().find_map(|challenge| match challenge {
            Challenge::Bearer(bearer) => Some(bearer),
            Challenge::Basic => None,
        });
        let is_registry = url.origin() == self.base.origin();
        let login = if is_registry { self.login().await? } else { None };
        let authorization = match (bearer, login) {
            (Some(bearer), login) => Authorization::Bearer(self.token(bearer, url, login).await?),
            (None, Some(login)) if !challenges.is_empty() => Authorization::Basic(login.credentials),
            (None, _) => {
                let reason = match (is_registry, challenges.is_empty()) {
                    (false, _) => format!("it redirected to {}, which returned 401 Unauthorized", authority(url)),
                    (true, true) => "it returned 401 Unauthorized without a supported authentication challenge".to_owned(),
                    (true, false) => {
                        format!("it returned 401 Unauthorized and no credentials are stored; log in with: cluster login {}", self.name)
                    }
                };
                return Err(self.unauthorized(reason).into());
            }
        };
        self.authorizations.lock().unwrap_or_else(PoisonError::into_inner).insert(url.origin().ascii_serialization(), authorization);
        Ok(())
    }

    /// Returns the credentials that the caller passed, or else the stored ones.
    async fn login(&self) -> Result<Option<StoredLogin>, ImageError> {
        match (&self.credentials, &self.logins) {
            (None, Some(logins)) => logins(self.name.clone()).await.map_err(|reason| self.unauthorized(reason)),
            (given, _) => Ok(given.clone().map(|credentials| StoredLogin { credentials, token_server: None })),
        }
    }

    /// Fetches a token for the server at `asking`.
    async fn token(&self, bearer: &Bearer, asking: &Url, login: Option<StoredLogin>) -> Result<HeaderValue, Failure> {
        let realm = self.token_server(&bearer.realm, asking, login.as_ref())?;
        let scope = match &bearer.scope {
            // After a redirect to another origin, use the scope from the challenge, because the
            // repository may have a different name there.
            Some(scope) if asking.origin() != self.base.origin() => Some(scope.clone()),
            // A login check does not request access to a repository.
            _ if self.image.repository.is_empty() => None,
            _ => Some(format!("repository:{}:{}", self.image.repository, if self.is_push { "pull,push" } else { "pull" })),
        };
        let parameters = [("scope", scope), ("service", bearer.service.clone())];
        let parameters = parameters.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let response = self.request_token(realm, parameters, login.map(|login| login.credentials)).await?;
        if !response.status().is_success() {
            return Err(self.failure("its token server", response).await);
        }
        let bytes = self.body(response, "its token", MAX_TOKEN_BYTES).await?;
        let token = serde_json::from_slice::<Token>(&bytes).ok().and_then(|token| token.token.or(token.access_token));
        let token = token.ok_or_else(|| self.failed("its token server returned no token".to_owned()))?;
        let header = HeaderValue::from_str(&format!("Bearer {token}"));
        let mut header = header.map_err(|_| self.failed("its token is not a valid HTTP header value".to_owned()))?;
        header.set_sensitive(true);
        Ok(header)
    }

    async fn request_token(
        &self,
        mut url: Url,
        parameters: Vec<(&str, String)>,
        mut credentials: Option<Credentials>,
    ) -> Result<Response, Failure> {
        if let Some((_, token)) = credentials.as_ref().filter(|(user, _)| user == IDENTITY_TOKEN) {
            let grant = [("grant_type", "refresh_token"), ("client_id", "cluster"), ("refresh_token", token)];
            let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).extend_pairs(grant).finish();
            let request = self.client.request(Method::POST, url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            return self.send(request.body(form)).await;
        }
        url.query_pairs_mut().extend_pairs(parameters);
        for _ in 0..=MAX_REDIRECTS {
            let request = self.client.request(Method::GET, url.clone());
            let request = credentials.iter().fold(request, |request, (user, password)| request.basic_auth(user, Some(password)));
            let response = self.send(request).await?;
            let Some(next) = self.redirect(&Method::GET, &response)? else { return Ok(response) };
            credentials = credentials.filter(|_| next.origin() == url.origin());
            url = next;
        }
        Err(self.failed(format!("its token server redirected more than {MAX_REDIRECTS} times")).into())
    }

    /// Validates the token server that the server at `asking` specified.
    fn token_server(&self, realm: &str, asking: &Url, login: Option<&StoredLogin>) -> Result<Url, ImageError> {
        let shown: String = realm.chars().take(200).collect::<String>().escape_debug().to_string();
        let url = Url::parse(realm).map_err(|_| self.failed(format!("its token server `{shown}` is not a valid URL")))?;
        let (server, registry) = (authority(&url), &self.name);
        // Accept the token server without further checks if it has the same origin as the server
        // that sent the challenge, or if both the registry and the token server are listed as
        // insecure.
        if url.origin() == asking.origin() || (!self.is_verified && is_insecure(&self.config.insecure, &url)) {
            return Ok(url);
        }
        let allow = format!("start each daemon with --registry-token-server {registry}={server}");
        if url.scheme() != "https" {
            let advice = format!("to allow this, list both {registry} and {server} with --insecure-registry");
            return Err(self.unauthorized(format!("its token server `{shown}` does not use HTTPS; {advice}")));
        }
        if login.is_none_or(|login| self.may_get_password(&url, login)) {
            return Ok(url);
        }
        if self.may_learn && self.is_verified && *self.learned.get_or_init(|| server.clone()) == server {
            return Ok(url);
        }
        let advice = if self.is_verified { format!("use `cluster login {registry}`, or {allow}") } else { allow };
        Err(self.unauthorized(format!("the registry requires sending the password to another host, `{shown}`; to allow this, {advice}")))
    }

    fn may_get_password(&self, url: &Url, login: &StoredLogin) -> bool {
        let server = authority(url);
        let configured = self.config.token_servers.iter().map(|(registry, server)| (registry.as_str(), server.as_str()));
        configured.chain(KNOWN_TOKEN_SERVERS).any(|pair| pair == (&self.name, &server))
            || login.token_server.as_ref() == Some(&server)
            || (self.is_verified && is_related(&self.base, url))
    }
}

/// Returns whether the token server is on the registry's host or on its parent domain, as in
/// GitLab's two common setups.
fn is_related(registry: &Url, server: &Url) -> bool {
    let parent =
        registry.domain().and_then(|domain| domain.split_once('.')).map(|(_, parent)| parent).filter(|parent| parent.contains('.'));
    registry.host_str() == server.host_str() || (parent.is_some() && parent == server.domain())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_host_and_the_parent_domain_are_related() {
        let related = |registry: &str, server: &str| {
            is_related(&format!("https://{registry}").parse().unwrap(), &format!("https://{server}").parse().unwrap())
        };
        assert!(related("git.example.org:5050", "git.example.org") && related("registry.gitlab.com", "gitlab.com"));
        for (registry, server) in
            [("a.example.org", "b.example.org"), ("example.org", "org"), ("example.org", "a.example.org"), ("10.0.0.1", "10.0.0.2")]
        {
            assert!(!related(registry, server), "{registry} {server}");
        }
    }
}
