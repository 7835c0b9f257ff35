//! Tries the external sources of an image in order: first the mirrors of its registry, then the
//! registry itself.

use std::str::FromStr;
use std::time::Duration;

use cluster_types::{DEFAULT_REGISTRY, ImageRef};
use reqwest::Url;

use super::Credentials;
use super::registry::Registry;
use crate::error::ImageError;
use crate::store::Inner;

/// The timeout for a mirror during a lookup, which leaves time for the next source.
const MIRROR_LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// A mirror of a registry. Parses from `URL`, which mirrors Docker Hub, or from `REGISTRY=URL`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    registry: String,
    url: Url,
}

impl FromStr for Mirror {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (registry, url) = text.split_once('=').unwrap_or((DEFAULT_REGISTRY, text));
        let is_registry = format!("{registry}/image").parse::<ImageRef>().is_ok_and(|image| image.registry == registry);
        let is_valid = |url: &Url| {
            let has_login = !url.username().is_empty() || url.password().is_some();
            matches!(url.scheme(), "http" | "https") && !has_login && url.query().is_none() && url.fragment().is_none()
        };
        match Url::parse(url).ok().filter(is_valid) {
            Some(url) if is_registry => Ok(Self { registry: registry.to_owned(), url }),
            _ => Err(format!(
                "invalid mirror `{text}`: use https://HOST[:PORT][/PATH], or REGISTRY=URL for a registry other than Docker Hub"
            )),
        }
    }
}

/// The kind of operation, which determines how long failed requests are retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A small request for a command that waits only a few seconds.
    Lookup,
    /// A pull or a push.
    Transfer,
}

impl Purpose {
    pub(super) fn retry_window(self) -> Duration {
        Duration::from_secs(if self == Self::Lookup { 2 } else { 30 })
    }
}

/// Runs `work` against each source until it succeeds. If all sources fail, returns the registry's
/// error. If the registry was unreachable but a mirror responded, returns the mirror's error
/// instead.
pub(super) async fn try_in_order<T, F: Future<Output = Result<T, ImageError>>>(
    inner: &Inner,
    image: &ImageRef,
    credentials: Option<Credentials>,
    purpose: Purpose,
    work: impl Fn(Registry) -> F,
) -> Result<T, ImageError> {
    let mut refusal = None;
    for mirror in inner.config.mirrors.iter().filter(|mirror| mirror.registry == image.registry) {
        let attempt = async { work(Registry::mirror(inner, &mirror.url, image.clone()).await?).await };
        let limit = if purpose == Purpose::Lookup { MIRROR_LOOKUP_TIMEOUT } else { Duration::MAX };
        match tokio::time::timeout(limit, attempt).await {
            Ok(Err(error)) if !error.is_disk_full() => {
                tracing::info!(mirror = %mirror.url, %image, %error, "a mirror failed; trying the next source");
                refusal = refusal.or((!error.is_unreachable()).then_some(error));
            }
            Ok(outcome) => return outcome,
            Err(_) => tracing::info!(mirror = %mirror.url, %image, "a mirror did not respond in time; trying the next source"),
        }
    }
    let attempt = async { work(Registry::external(inner, image.clone(), credentials).await?.retrying_for(purpose.retry_window())).await };
    // If a mirror has already returned an error, limit how long a lookup waits for the registry.
    // Behind a firewall that drops packets, the caller would otherwise time out and never see the
    // mirror's error.
    let limit = if purpose == Purpose::Lookup && refusal.is_some() { MIRROR_LOOKUP_TIMEOUT } else { Duration::MAX };
    match (tokio::time::timeout(limit, attempt).await, refusal) {
        (Ok(Err(error)), Some(refusal)) if error.is_unreachable() => Err(refusal),
        (Ok(outcome), _) => outcome,
        (Err(_), refusal) => Err(refusal.unwrap_or_else(|| ImageError::Missing(image.to_string()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_is_for_docker_hub_unless_it_names_a_registry() {
        let registry = |text: &str| text.parse::<Mirror>().ok().map(|mirror| mirror.registry);
        assert_eq!(registry("https://mirror.example").as_deref(), Some(DEFAULT_REGISTRY));
        assert_eq!(registry("a.example:5000=http://10.0.0.1:5000/cache").as_deref(), Some("a.example:5000"));
        for text in ["mirror.example", "ftp://mirror.example", "https://me:pw@mirror.example", "a b=https://mirror.example", ""] {
            assert_eq!(registry(text), None, "{text}");
        }
    }
}
