//! The endpoints that list tags, repositories and referrers. All are paginated to limit the
//! response size.

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use cluster_oci::Digest;
use cluster_oci::media_type::OCI_INDEX;
use futures::TryStreamExt as _;
use http::{HeaderValue, Method, StatusCode, header};
use serde_json::{Value, json};

use super::Registry;
use super::content::json;
use super::error::RegistryError;
use super::request::RequestInfo;
use crate::cluster::{Action, Manifest, Repository};
use crate::manifest::{MAX_MANIFEST_BYTES, Referrer};

/// The maximum number of names on a page.
const MAX_PAGE_SIZE: usize = 10_000;

impl Registry {
    pub(super) async fn catalog(&self, call: &RequestInfo) -> Result<Response, RegistryError> {
        call.allow_methods(&[Method::GET, Method::HEAD])?;
        self.cluster.authorize(&call.caller, None, Action::Pull).await?;
        let (after, most) = page_params(call)?;
        let found = self.cluster.repositories(&call.caller, after, most + 1).await?;
        Ok(list(call, found, most, |names| json!({ "repositories": names })))
    }

    pub(super) async fn tags(&self, call: &RequestInfo, at: &Repository) -> Result<Response, RegistryError> {
        call.allow_methods(&[Method::GET, Method::HEAD])?;
        let (after, most) = page_params(call)?;
        let unknown = || RegistryError::new(StatusCode::NOT_FOUND, "NAME_UNKNOWN", format!("repository {at} does not exist"));
        let found = self.cluster.tags(at, after, most + 1).await?.ok_or_else(unknown)?;
        Ok(list(call, found, most, |tags| json!({ "name": at.name, "tags": tags })))
    }

    /// Returns an index of the manifests that refer to `subject`, such as signatures and SBOMs. The
    /// index is empty if there are none.
    pub(super) async fn referrers(&self, call: &RequestInfo, at: &Repository, subject: &Digest) -> Result<Response, RegistryError> {
        call.allow_methods(&[Method::GET, Method::HEAD])?;
        let (wanted, after) = (call.get("artifactType"), call.get("last").unwrap_or_default());
        let is_wanted = |manifest: &Manifest| wanted.is_none_or(|wanted| manifest.artifact_type.as_deref() == Some(wanted));
        let _place = self.readers.acquire().await;
        let all = self.cluster.referrers(at, subject).await?.into_iter();
        let (mut page, mut size, mut last) = (Vec::new(), 0, None);
        for manifest in all.filter(|manifest| is_wanted(manifest) && manifest.digest.to_string().as_str() > after) {
            size += manifest.size;
            if size > MAX_MANIFEST_BYTES as u64 && last.is_some() {
                break;
            }
            last = Some(manifest.digest.to_string());
            page.push(self.referrer(at, manifest).await?);
        }
        let index = json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": page });
        let mut response = ([(header::CONTENT_TYPE, OCI_INDEX)], index.to_string()).into_response();
        if wanted.is_some() {
            response.headers_mut().insert("oci-filters-applied", HeaderValue::from_static("artifactType"));
        }
        if let Some(last) = last.filter(|_| size > MAX_MANIFEST_BYTES as u64) {
            let filter = wanted.map(|wanted| ("artifactType", wanted));
            add_next_link(&mut response, &call.path, filter.into_iter().chain([("last", last.as_str())]));
        }
        Ok(response)
    }

    async fn referrer(&self, at: &Repository, manifest: Manifest) -> Result<Referrer, RegistryError> {
        let bytes: Vec<Bytes> = self.open_manifest(at, &manifest).await?.read(0..manifest.size).try_collect().await?;
        Ok(Referrer::new(manifest, &bytes.concat()))
    }
}

/// Returns the name to start after and the page size.
fn page_params(call: &RequestInfo) -> Result<(&str, usize), RegistryError> {
    let wrong = |_| RegistryError::new(StatusCode::BAD_REQUEST, "PAGINATION_NUMBER_INVALID", "`n` must be a number");
    let most = call.get("n").map(|text| text.parse::<usize>().map_err(wrong)).transpose()?;
    Ok((call.get("last").unwrap_or_default(), most.unwrap_or(MAX_PAGE_SIZE).min(MAX_PAGE_SIZE)))
}

/// Returns one page of names. `found` contains one extra name if there is a next page.
fn list(call: &RequestInfo, mut found: Vec<String>, most: usize, body: impl FnOnce(&[String]) -> Value) -> Response {
    let has_more = found.len() > most;
    found.truncate(most);
    let mut response = json(&body(&found));
    if let Some(last) = found.last().filter(|_| has_more) {
        add_next_link(&mut response, &call.path, [("n", most.to_string().as_str()), ("last", last)]);
    }
    response
}

/// Adds a `Link` header that points to the next page.
fn add_next_link<'a>(response: &mut Response, path: &str, query: impl IntoIterator<Item = (&'a str, &'a str)>) {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
    if let Ok(link) = HeaderValue::try_from(format!("<{path}?{query}>; rel=\"next\"")) {
        response.headers_mut().insert(header::LINK, link);
    }
}
