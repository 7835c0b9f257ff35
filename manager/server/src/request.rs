//! Idempotency keys, which identify a retried request so that it is applied only once.
//!
//! The client may supply a key. A manager that forwards or retries a request adds one in a header.
//! A request with neither gets a random key.

use cluster_types::{Id, IdStream, RequestId};
use sha2::{Digest, Sha256};
use tonic::Request;

/// The header in which a manager adds a key to a request that has none.
pub(crate) const REQUEST_HEADER: &str = "cluster-request";

/// The idempotency key of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IdempotencyKey(RequestId);

/// A message that can carry a client-supplied key.
pub(crate) trait HasRequestId {
    /// Returns the client's key, which is empty if it supplied none.
    fn request_id(&self) -> &str;
}

impl IdempotencyKey {
    /// Returns the key of a request to `method`. The same client key gives different keys for
    /// different methods.
    pub(crate) fn of<T: HasRequestId>(method: &str, request: &Request<T>) -> Self {
        match request.get_ref().request_id() {
            "" => Self::from_header(method, request.metadata()),
            own => Self::hashed(&[method, "own", own]),
        }
    }

    /// Returns the key of a request without a client key: derived from the header that a manager
    /// added, or else random.
    pub(crate) fn from_header(method: &str, headers: &tonic::metadata::MetadataMap) -> Self {
        match headers.get(REQUEST_HEADER).and_then(|value| value.to_str().ok()) {
            Some(added) => Self::hashed(&[method, "added", added]),
            None => Self::random(),
        }
    }

    /// Returns a new random key.
    pub(crate) fn random() -> Self {
        Self(Id::from_bits(rand::random()))
    }

    /// Returns the key for retry number `times` of the same request against a newer state.
    pub(crate) fn for_attempt(self, times: u32) -> Self {
        if times == 0 { self } else { Self::hashed(&["again", &self.0.to_string(), &times.to_string()]) }
    }

    /// Derives a key from a list of strings.
    pub(crate) fn hashed(texts: &[&str]) -> Self {
        let mut hash = Sha256::new();
        for text in texts {
            hash.update(text.len().to_be_bytes());
            hash.update(text);
        }
        let digest = hash.finalize();
        let (first, _) = digest.split_at(16);
        Self(Id::from_bits(first.iter().fold(0, |bits, byte| bits << 8 | u128::from(*byte))))
    }

    /// Returns the request id for the log entry.
    pub(crate) fn request(self) -> RequestId {
        self.0
    }

    /// Returns the id of the object that the request creates, which is the same for every retry.
    pub(crate) fn object_id<K>(self) -> Id<K> {
        IdStream::new(0, self.0.bits()).next_id()
    }
}

macro_rules! keyed {
    ($($message:ident),*) => {
        $(impl HasRequestId for cluster_api::pb::$message {
            fn request_id(&self) -> &str {
                &self.request_id
            }
        })*
    };
}
keyed!(
    CreateServiceRequest,
    UpdateServiceRequest,
    ScaleServiceRequest,
    RemoveServiceRequest,
    RollBackServiceRequest,
    ControlUpdateRequest,
    RebalanceRequest,
    TakeOverVolumeRequest,
    CreateNetworkRequest,
    RemoveNetworkRequest,
    UpdateNodeRequest,
    RemoveNodeRequest,
    GetJoinTokenRequest,
    UpdateClusterRequest,
    GetUnlockKeyRequest,
    CreateTokenRequest,
    RemoveNamedRequest,
    CreateValueRequest,
    LabelValueRequest,
    WriteAdoptionRequest,
    SetLoginRequest,
    SetRoutingRequest,
    ImportCertificateRequest,
    RenewCertificateRequest,
    SetIssuerRequest,
    WriteValueRequest,
    CreateVolumeRequest,
    RemoveVolumeRequest,
    RemoveValueRequest,
    DeployStackRequest,
    RollBackStackRequest,
    PromoteStackRequest,
    SetVariablesRequest,
    UpdateVolumeRequest,
    ConfirmRecoveryRequest,
    AddChannelRequest,
    TestChannelRequest,
    AddSilenceRequest
);

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_api::pb::{CreateServiceRequest, UpdateServiceRequest};

    #[test]
    fn the_same_key_for_the_same_method_is_the_same_request() {
        let create = |id: &str| Request::new(CreateServiceRequest { request_id: id.into(), ..Default::default() });
        assert_eq!(IdempotencyKey::of("CreateService", &create("a")), IdempotencyKey::of("CreateService", &create("a")));
        assert_ne!(IdempotencyKey::of("CreateService", &create("a")), IdempotencyKey::of("CreateService", &create("b")));
        assert_ne!(IdempotencyKey::of("CreateService", &create("")), IdempotencyKey::of("CreateService", &create("")));
        let update = Request::new(UpdateServiceRequest { request_id: "a".into(), ..Default::default() });
        assert_ne!(IdempotencyKey::of("CreateService", &create("a")), IdempotencyKey::of("UpdateService", &update));
    }

    #[test]
    fn a_managers_idempotency_key_is_used_when_the_client_sends_none() {
        let request = |id: &str| {
            let mut request = Request::new(CreateServiceRequest { request_id: id.into(), ..Default::default() });
            request.metadata_mut().insert(REQUEST_HEADER, "x".parse().unwrap());
            request
        };
        assert_eq!(IdempotencyKey::of("CreateService", &request("")), IdempotencyKey::of("CreateService", &request("")));
        assert_ne!(IdempotencyKey::of("CreateService", &request("")), IdempotencyKey::of("CreateService", &request("x")));
    }
}
