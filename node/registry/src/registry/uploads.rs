//! The blob upload endpoints: monolithic uploads, chunked uploads and cross-repository mounts.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use cluster_oci::Digest;
use http::{HeaderName, Method, StatusCode, header};

use super::content::DIGEST_HEADER;
use super::error::RegistryError;
use super::range::parse_content_range;
use super::request::RequestInfo;
use super::route::{parse_digest, parse_name};
use super::{Registry, unsupported};
use crate::blob_store::{BlobStore, BlobStoreError};
use crate::cluster::{Action, Repository};
use crate::timeouts::with_timeouts;

impl Registry {
    /// Starts an upload, unless the blob can be mounted from another repository.
    pub(super) async fn start_upload(&self, call: &RequestInfo, at: &Repository, body: Body) -> Result<Response, RegistryError> {
        call.allow_methods(&[Method::POST])?;
        if let Some(digest) = call.get("mount") {
            let digest = parse_digest(digest)?;
            if self.mount(call, at, &digest).await? {
                return Ok(created(at, &digest));
            }
        }
        let digest = call.get("digest").map(parse_digest).transpose()?;
        let upload = self.blob_store.start_upload(call.caller.password(), (self.clock)())?;
        match digest {
            Some(digest) => {
                let _nameless = CancelOnDrop { blob_store: &self.blob_store, upload: &upload };
                self.finish(at, &upload, None, body, &digest).await
            }
            None => Ok(accepted(at, &upload, 0)),
        }
    }

    /// Mounts a blob from another repository that the caller may read, and returns whether that
    /// succeeded. Without a `from` parameter, tries the repositories that have a lease on the blob.
    async fn mount(&self, call: &RequestInfo, at: &Repository, digest: &Digest) -> Result<bool, RegistryError> {
        let now = (self.clock)();
        let sources = match call.get("from") {
            Some(from) => vec![parse_name(from)?],
            None => self.blob_store.leaseholders(digest, now),
        };
        for name in sources {
            let source = Repository { mirrored: None, name };
            let may_read = self.cluster.authorize(&call.caller, Some(&source), Action::Pull).await.is_ok();
            // `open_blob` fetches the blob to this node. That is necessary because no manifest in
            // the target repository references the blob yet, so it could not be located later.
            if may_read && self.open_blob(&source, digest).await?.is_some() && self.blob_store.lease(digest, &at.to_string(), now).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) async fn upload(&self, call: &RequestInfo, at: &Repository, upload: &str, body: Body) -> Result<Response, RegistryError> {
        match call.parts.method {
            Method::PATCH => {
                let offset = chunk_offset(call)?;
                let length = self.append(at, upload, offset, body).await?;
                Ok(accepted(at, upload, length))
            }
            Method::PUT => {
                let digest = call.get("digest").ok_or_else(|| {
                    RegistryError::new(
                        StatusCode::BAD_REQUEST,
                        "DIGEST_INVALID",
                        "completing an upload requires a digest: `?digest=sha256:…`",
                    )
                })?;
                self.finish(at, upload, chunk_offset(call)?, body, &parse_digest(digest)?).await
            }
            Method::GET | Method::HEAD => {
                let length = self.blob_store.upload_offset(upload)?;
                Ok((StatusCode::NO_CONTENT, progress_headers(at, upload, length)).into_response())
            }
            Method::DELETE => {
                self.blob_store.cancel_upload(upload)?;
                Ok(StatusCode::NO_CONTENT.into_response())
            }
            _ => Err(unsupported()),
        }
    }

    async fn append(&self, at: &Repository, upload: &str, offset: Option<u64>, body: Body) -> Result<u64, RegistryError> {
        let added = self.blob_store.append(upload, offset, with_timeouts(body.into_data_stream())).await;
        added.map_err(|error| match error {
            BlobStoreError::Offset { at: length } => {
                let headers = progress_headers(at, upload, length);
                headers.into_iter().fold(RegistryError::from(error), |fault, (name, value)| fault.with_header(name, value))
            }
            error => error.into(),
        })
    }

    async fn finish(
        &self,
        at: &Repository,
        upload: &str,
        offset: Option<u64>,
        body: Body,
        digest: &Digest,
    ) -> Result<Response, RegistryError> {
        self.append(at, upload, offset, body).await?;
        self.blob_store.finish_upload(upload, digest, &at.to_string(), (self.clock)()).await?;
        Ok(created(at, digest))
    }
}

/// Cancels a single-request upload when dropped. The client never learns its ID, so it cannot be
/// resumed.
struct CancelOnDrop<'a> {
    blob_store: &'a BlobStore,
    upload: &'a str,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        // The upload no longer exists if it was completed.
        let _ = self.blob_store.cancel_upload(self.upload);
    }
}

/// Returns the offset of an upload chunk, if the client specified it.
fn chunk_offset(call: &RequestInfo) -> Result<Option<u64>, RegistryError> {
    let Some(header) = call.header(header::CONTENT_RANGE) else { return Ok(None) };
    let wrong = |why: &str| RegistryError::new(StatusCode::BAD_REQUEST, "SIZE_INVALID", why);
    let (first, length) =
        parse_content_range(header).ok_or_else(|| wrong("`Content-Range` must give the first and last byte, such as `0-1023`"))?;
    if call.content_length().is_some_and(|sent| sent != length) {
        return Err(wrong("`Content-Range` does not match `Content-Length`"));
    }
    Ok(Some(first))
}

fn accepted(at: &Repository, upload: &str, length: u64) -> Response {
    (StatusCode::ACCEPTED, progress_headers(at, upload, length)).into_response()
}

fn created(at: &Repository, digest: &Digest) -> Response {
    let location = format!("/v2/{}/blobs/{digest}", at.name);
    (StatusCode::CREATED, [(header::LOCATION, location), (DIGEST_HEADER, digest.to_string())]).into_response()
}

/// Returns the headers with an upload's URL and received range. An empty upload is reported as
/// `0-0`, because the specification has no form for it.
fn progress_headers(at: &Repository, upload: &str, length: u64) -> [(HeaderName, String); 3] {
    [
        (header::LOCATION, format!("/v2/{}/blobs/uploads/{upload}", at.name)),
        (header::RANGE, format!("0-{}", length.saturating_sub(1))),
        (HeaderName::from_static("docker-upload-uuid"), upload.to_owned()),
    ]
}
