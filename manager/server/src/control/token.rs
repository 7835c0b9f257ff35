//! Control methods for access tokens. A token's text is shown only once, at creation. `identities`
//! determines what a token grants.

use std::time::Duration;

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::validate;
use cluster_types::stack::check_pattern;
use cluster_types::{AccessLevel, AccessToken, ImageRef, NamedContent, NamedKind, Timestamp, TokenLimits, TokenRecord, limits};
use sha2::{Digest as _, Sha256};

use super::caller::Requester;
use super::named;
use crate::ca;
use crate::core::{Core, Freshness, require_cluster};
use crate::identities;
use crate::request::IdempotencyKey;

/// The most stacks, and the most domains, that a token can be limited to.
const MAX_PATTERNS: usize = 32;

/// Creates a token and returns its text. Only a digest of the secret is stored.
pub(super) async fn create(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::CreateTokenRequest,
) -> Result<pb::CreateTokenResponse, ApiError> {
    let access = pb::Access::try_from(request.access).map_err(|_| FieldError::new("access", "is not a known value"))?.into();
    let life = request.life_ms.map(Duration::from_millis);
    if life.is_some_and(|life| life > limits::MAX_DURATION || life.is_zero()) {
        return Err(FieldError::new("life_ms", "must be greater than 0 and at most 1 year").into());
    }
    let view = core.read_current().await?;
    let authority = &require_cluster(&view)?.ca;
    let secret = derive_secret(&authority.key, key);
    let ca_digest = ca::digest(&authority.certificate).map_err(|error| ApiError::internal(error.to_string()))?;
    let expires = life.map(|life| Timestamp(core.clock.now().0.saturating_add(u64::try_from(life.as_millis()).unwrap_or(u64::MAX))));
    let permit = TokenRecord { access, digest: identities::digest(secret), expires, limits: parse_limits(access, request.limits)? };
    let token = named::create(core, key, &request.name, by.author(String::new())?, NamedContent::Token(permit)).await?;
    // Run a read barrier. It tells the other managers that the token is committed, before the
    // token's holder can contact them.
    core.read_current().await?;
    Ok(pb::CreateTokenResponse { token: Some(token), text: AccessToken { access, ca_digest, secret }.to_string() })
}

fn parse_limits(access: AccessLevel, limits: Option<pb::TokenLimits>) -> Result<Option<TokenLimits>, FieldError> {
    let Some(mut limits) = limits.map(TokenLimits::from) else { return Ok(None) };
    if access == AccessLevel::Operator {
        return Err(FieldError::new("stacks", "cannot limit an operator, who controls the hosts: use the role deploy or read"));
    }
    if !(1..=MAX_PATTERNS).contains(&limits.stacks.len()) || limits.domains.len().max(limits.images.len()) > MAX_PATTERNS {
        return Err(FieldError::new("stacks", format!("name 1 to {MAX_PATTERNS} stacks, and at most as many domains and images")));
    }
    limits.stacks.iter().try_for_each(|pattern| check_pattern(pattern)).map_err(|reason| FieldError::new("stacks", reason))?;
    for domain in &mut limits.domains {
        *domain = domain.trim_end_matches('.').to_ascii_lowercase();
        let checked = if domain == "*" { Err("`*` is no limit: leave the domains out".to_owned()) } else { validate::route_host(domain) };
        checked.map_err(|reason| FieldError::new("domains", reason))?;
    }
    limits.images = limits.images.iter().map(|name| parse_repository(name)).collect::<Result<_, _>>()?;
    Ok(Some(limits))
}

/// A tag is refused, because the token could read all other tags too.
fn parse_repository(name: &str) -> Result<String, FieldError> {
    let image = name.parse::<ImageRef>().map_err(|reason| FieldError::new("images", reason.to_string()))?;
    if name.rsplit('/').next().is_some_and(|last| last.contains([':', '@'])) {
        return Err(FieldError::new("images", "name an image without a tag or digest, because the token gets all of its versions"));
    }
    Ok(image.cluster_repository())
}

/// Derives the token's secret from the request id and the CA key, which only managers have. A
/// retried request therefore returns the same token.
fn derive_secret(authority: &str, key: IdempotencyKey) -> u128 {
    let mut hash = Sha256::new();
    for text in ["access token", authority, &key.request().to_string()] {
        hash.update(text.len().to_be_bytes());
        hash.update(text);
    }
    hash.finalize().iter().take(16).fold(0, |bits, byte| bits << 8 | u128::from(*byte))
}

pub(super) async fn remove(core: &Core, key: IdempotencyKey, request: pb::RemoveNamedRequest) -> Result<pb::RemoveNamedResponse, ApiError> {
    named::remove(core, key, NamedKind::Token, request).await
}

pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    named::list(core, NamedKind::Token, request).await
}
