//! The endpoints that read and delete blobs, such as layers and configurations.

use axum::response::{IntoResponse, Response};
use http::{Method, StatusCode};

use super::call::Call;
use super::content::{BINARY, describe, send};
use super::fault::Fault;
use super::{Registry, unsupported};
use crate::cluster::Repository;
use crate::digest::Digest;

impl Registry {
    pub(super) async fn blob(&self, call: &Call, at: &Repository, digest: &Digest) -> Result<Response, Fault> {
        let missing = || Fault::new(StatusCode::NOT_FOUND, "BLOB_UNKNOWN", format!("{at} has no blob {digest}"));
        match call.parts.method {
            Method::GET => Ok(send(&call.parts, self.open(at, digest).await?.ok_or_else(missing)?, digest, BINARY)),
            Method::HEAD => Ok(describe(self.hold(at, digest).await?.ok_or_else(missing)?, digest, BINARY)),
            Method::DELETE => {
                let deleted = self.delete_blob(at, digest).await?;
                deleted.then(|| StatusCode::ACCEPTED.into_response()).ok_or_else(missing)
            }
            _ => Err(unsupported()),
        }
    }

    /// Removes a blob from a repository. Its data is kept while another repository has it.
    async fn delete_blob(&self, at: &Repository, digest: &Digest) -> Result<bool, Fault> {
        if self.cluster.hold(at, digest).await?.is_some() {
            let why = format!("a manifest in {at} references {digest}; delete the manifest first");
            return Err(Fault::new(StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED", why));
        }
        Ok(self.depot.release(digest, &at.to_string())?)
    }
}
