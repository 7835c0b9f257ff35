//! Tests that every kind of error survives a round trip, and that no text makes the headers too
//! large.

use cluster_types::{ObjectKey, Rejection, ServiceId};
use proptest::prelude::*;

use super::*;

const KINDS: [ApiErrorKind; 9] = [
    ApiErrorKind::Invalid,
    ApiErrorKind::NotFound,
    ApiErrorKind::Denied,
    ApiErrorKind::Conflict,
    ApiErrorKind::Unavailable,
    ApiErrorKind::Precondition,
    ApiErrorKind::Timeout,
    ApiErrorKind::Full,
    ApiErrorKind::Internal,
];

#[test]
fn every_error_kind_round_trips_with_its_code_hint_and_fields() {
    for kind in KINDS {
        let sent = ApiError::new(kind, "E0142", "was über").hint("tu dies");
        assert_eq!(ApiError::from(Status::from(sent.clone())), sent);
    }
    let sent = ApiError::invalid(vec![FieldError::new("ports[0].target", "is 0"), FieldError::new("name", "has a ü: x")]);
    assert_eq!(sent.message, "ports[0].target: is 0; name: has a ü: x");
    assert_eq!(ApiError::from(Status::from(sent.clone())), sent);
}

#[test]
fn a_plain_status_gets_the_code_of_its_kind() {
    let error = ApiError::from(Status::unavailable("gone"));
    assert_eq!((error.kind, error.code.as_str(), error.hint), (ApiErrorKind::Unavailable, code::UNAVAILABLE, None));
    assert_eq!(ApiError::from(Status::new(Code::Internal, "")).message, "Internal");
}

#[test]
fn an_unknown_method_is_reported_as_an_older_version() {
    let error = ApiError::from(Status::unimplemented(""));
    assert!(error.code == code::UPGRADING && error.message.contains("older version of cluster"), "{error}");
    assert_eq!(ApiError::from(Status::permission_denied("no")).kind, ApiErrorKind::Denied);
}

#[test]
fn each_rejection_maps_to_its_own_error_kind_or_code() {
    let key = ObjectKey::Service(ServiceId::from_bits(1));
    assert_eq!(ApiError::from(Rejection::Missing(key)).kind, ApiErrorKind::NotFound);
    assert_eq!(ApiError::from(Rejection::NameTaken { name: "web".into(), holder: key }).code, code::NAME_TAKEN);
    assert_eq!(ApiError::from(Rejection::Refused { key, reason: "no".into() }).kind, ApiErrorKind::Precondition);
}

proptest! {
    /// The headers stay below hyper's 16 KiB limit for any input.
    #[test]
    fn headers_stay_small(message in "[ü\\n%a]{0,9000}", hint in "[ü ]{0,9000}", fields in proptest::collection::vec("[ü]{0,900}", 0..40)) {
        let fields = fields.into_iter().map(|text| FieldError::new("f", text)).collect();
        let error = ApiError { message, fields, ..ApiError::invalid(Vec::new()) }.hint(hint);
        let mut headers = tonic::codegen::http::HeaderMap::new();
        Status::from(error).add_header(&mut headers).unwrap();
        let size: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
        prop_assert!(size < 16 << 10, "{size} bytes");
    }
}

#[test]
fn a_broken_connection_is_reported_as_unavailable() {
    let broken = Status::from_error(Box::new(std::io::Error::other("peer closed connection")));
    assert_eq!(broken.code(), Code::Unknown);
    let error = ApiError::from(broken);
    assert_eq!((error.kind, error.code.as_str()), (ApiErrorKind::Unavailable, code::UNAVAILABLE), "{error}");
    assert!(error.message.ends_with("peer closed connection"), "{error}");
    assert_eq!(ApiError::from(Status::unknown("what a manager says")).kind, ApiErrorKind::Internal);
}
