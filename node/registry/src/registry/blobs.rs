//! The endpoints that read and delete blobs, such as layers and configurations.

use axum::response::{IntoResponse, Response};
use cluster_oci::Digest;
use http::{Method, StatusCode};

use super::content::{OCTET_STREAM, blob_response, head_response};
use super::error::RegistryError;
use super::request::RequestInfo;
use super::{Registry, unsupported};
use crate::cluster::Repository;

impl Registry {
    pub(super) async fn blob(&self, call: &RequestInfo, at: &Repository, digest: &Digest) -> Result<Response, RegistryError> {
        let missing = || RegistryError::new(StatusCode::NOT_FOUND, "BLOB_UNKNOWN", format!("{at} has no blob {digest}"));
        match call.parts.method {
            Method::GET => Ok(blob_response(&call.parts, self.open_blob(at, digest).await?.ok_or_else(missing)?, digest, OCTET_STREAM)),
            Method::HEAD => Ok(head_response(self.lease_blob(at, digest).await?.ok_or_else(missing)?, digest, OCTET_STREAM)),
            Method::DELETE => {
                let deleted = self.delete_blob(at, digest).await?;
                deleted.then(|| StatusCode::ACCEPTED.into_response()).ok_or_else(missing)
            }
            _ => Err(unsupported()),
        }
    }

    /// Removes a blob from a repository. Its data is kept while another repository has it.
    async fn delete_blob(&self, at: &Repository, digest: &Digest) -> Result<bool, RegistryError> {
        if self.cluster.lease(at, digest).await?.is_some() {
            let why = format!("a manifest in {at} references {digest}; delete the manifest first");
            return Err(RegistryError::new(StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED", why));
        }
        Ok(self.blob_store.release(digest, &at.to_string())?)
    }
}
