//! Responds to a registry's authentication challenges, and decides which servers may receive the password.
//!
//! A registry cannot send the password to a host of its choice: a token server must be related to it, known, configured, or accepted
//! with the stored login. The rules are listed in docs/decisions/0003-own-registry-client.md.

use std::sync::PoisonError;

use cluster_types::DEFAULT_REGISTRY;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Method, RequestBuilder, Response, Url};
use serde::Deserialize;

use super::{REDIRECTS, Registry};
use crate::error::ImageError;
use crate::pull::challenge::{self, Bearer, Challenge};
use crate::pull::client::{authority, is_insecure};
use crate::pull::retry::Failure;
use crate::pull::{Credentials, IDENTITY_TOKEN, StoredLogin};

/// The largest response of a token server, in bytes.
const TOKEN_BYTES: u64 = 1 << 20;

/// Public registries and their token servers.
const KNOWN: [(&str, &str); 2] = [(DEFAULT_REGISTRY, "auth.docker.io"), ("registry.digitalocean.com", "api.digitalocean.com")];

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
    /// A request with the authorization that the URL's origin asked for, if any.
    pub(super) fn authorized(&self, method: Method, url: Url) -> RequestBuilder {
        let known = self.authorizations.lock().unwrap_or_else(PoisonError::into_inner).get(&url.origin().ascii_serialization()).cloned();
        let request = self.client.request(method, url);
        match known {
            None => request,
            Some(Authorization::Basic((user, password))) => request.basic_auth(user, Some(password)),
            Some(Authorization::Bearer(token)) => request.header(AUTHORIZATION, token),
        }
    }

    /// Obtains the authorization that a 401 from `url` asks for. The target of a redirect only gets an anonymous token.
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
                    (false, _) => format!("it redirects to {}, which answered 401 Unauthorized", authority(url)),
                    (true, true) => "it answered 401 Unauthorized and does not say how to log in".to_owned(),
                    (true, false) => format!("it answered 401 Unauthorized, and no login is known: cluster login {}", self.name),
                };
                return Err(self.refused(reason).into());
            }
        };
        self.authorizations.lock().unwrap_or_else(PoisonError::into_inner).insert(url.origin().ascii_serialization(), authorization);
        Ok(())
    }

    /// The credentials that came with the call, or else the stored ones.
    async fn login(&self) -> Result<Option<StoredLogin>, ImageError> {
        match (&self.credentials, &self.logins) {
            (None, Some(logins)) => logins(self.name.clone()).await.map_err(|reason| self.refused(reason)),
            (given, _) => Ok(given.clone().map(|credentials| StoredLogin { credentials, token_server: None })),
        }
    }

    /// Fetches a token for the server at `asking`.
    async fn token(&self, bearer: &Bearer, asking: &Url, login: Option<StoredLogin>) -> Result<HeaderValue, Failure> {
        let realm = self.token_server(&bearer.realm, asking, login.as_ref())?;
        let scope = match &bearer.scope {
            // The repository may have another name behind a redirect.
            Some(scope) if asking.origin() != self.base.origin() => Some(scope.clone()),
            // A login asks for no repository.
            _ if self.image.repository.is_empty() => None,
            _ => Some(format!("repository:{}:{}", self.image.repository, if self.is_push { "pull,push" } else { "pull" })),
        };
        let parameters = [("scope", scope), ("service", bearer.service.clone())];
        let parameters = parameters.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let response = self.request_token(realm, parameters, login.map(|login| login.credentials)).await?;
        if !response.status().is_success() {
            return Err(self.failure("its token server", response).await);
        }
        let bytes = self.body(response, "its token", TOKEN_BYTES).await?;
        let token = serde_json::from_slice::<Token>(&bytes).ok().and_then(|token| token.token.or(token.access_token));
        let token = token.ok_or_else(|| self.failed("its token server answered without a token".to_owned()))?;
        let header = HeaderValue::from_str(&format!("Bearer {token}"));
        let mut header = header.map_err(|_| self.failed("its token is no text for a header".to_owned()))?;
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
        for _ in 0..=REDIRECTS {
            let request = self.client.request(Method::GET, url.clone());
            let request = credentials.iter().fold(request, |request, (user, password)| request.basic_auth(user, Some(password)));
            let response = self.send(request).await?;
            let Some(next) = self.redirect(&Method::GET, &response)? else { return Ok(response) };
            credentials = credentials.filter(|_| next.origin() == url.origin());
            url = next;
        }
        Err(self.failed(format!("its token server redirects more than {REDIRECTS} times")).into())
    }

    /// Checks the token server that `asking` names.
    fn token_server(&self, realm: &str, asking: &Url, login: Option<&StoredLogin>) -> Result<Url, ImageError> {
        let shown: String = realm.chars().take(200).collect::<String>().escape_debug().to_string();
        let url = Url::parse(realm).map_err(|_| self.failed(format!("it names `{shown}` as its token server, which is no URL")))?;
        let (server, registry) = (authority(&url), &self.name);
        // Both ends of an insecure setup must be listed.
        if url.origin() == asking.origin() || (!self.is_verified && is_insecure(&self.config.insecure, &url)) {
            return Ok(url);
        }
        let allow = format!("start each daemon with --registry-token-server {registry}={server}");
        if url.scheme() != "https" {
            let advice = format!("if that is right, list both {registry} and {server} with --insecure-registry");
            return Err(self.refused(format!("its token server `{shown}` is not encrypted; {advice}")));
        }
        if login.is_none_or(|login| self.may_get_password(&url, login)) {
            return Ok(url);
        }
        if self.may_learn && self.is_verified && *self.learned.get_or_init(|| server.clone()) == server {
            return Ok(url);
        }
        let advice = if self.is_verified { format!("use `cluster login {registry}`, or {allow}") } else { allow };
        Err(self.refused(format!("it wants the password sent to another host, `{shown}`; if that is right, {advice}")))
    }

    fn may_get_password(&self, url: &Url, login: &StoredLogin) -> bool {
        let server = authority(url);
        let configured = self.config.token_servers.iter().map(|(registry, server)| (registry.as_str(), server.as_str()));
        configured.chain(KNOWN).any(|pair| pair == (&self.name, &server))
            || login.token_server.as_ref() == Some(&server)
            || (self.is_verified && is_related(&self.base, url))
    }
}

/// Whether a token server has the registry's host name or its parent domain, as in GitLab's two usual setups.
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
