//! The error responses that the router generates itself.

use http::header::{self, HeaderValue};
use http::{Response, StatusCode};

use crate::response_body::ResponseBody;

/// The status code and message of an error response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ErrorResponse {
    status: u16,
    pub(crate) why: &'static str,
}

impl ErrorResponse {
    pub(crate) const UNAUTHORIZED: Self = Self { status: 401, why: "authentication required: provide a valid username and password" };
    pub(crate) const FORBIDDEN: Self = Self { status: 403, why: "access from your IP address is not allowed" };
    pub(crate) const NO_ROUTE: Self = Self { status: 404, why: "no route matches this host and path" };
    pub(crate) const REQUEST_TIMEOUT: Self = Self { status: 408, why: "timed out reading the request body" };
    pub(crate) const TOO_LARGE: Self = Self { status: 413, why: "the request body exceeds this route's size limit" };
    pub(crate) const TOO_MANY_REQUESTS: Self = Self { status: 429, why: "too many concurrent requests" };
    pub(crate) const NO_UPSTREAM_RESPONSE: Self = Self { status: 502, why: "the service sent no valid HTTP response" };
    pub(crate) const UPSTREAM_UNREACHABLE: Self =
        Self { status: 502, why: "no replica of the service accepts connections on this route's port" };
    pub(crate) const NO_REPLICAS: Self = Self { status: 503, why: "no replica of the service is available" };
    pub(crate) const MISSING_DEPENDENCY: Self =
        Self { status: 503, why: "this route depends on a middleware or service that is unavailable; run `cluster why` for details" };
    pub(crate) const CLOSED: Self =
        Self { status: 503, why: "this route is closed because its Traefik labels cannot be applied; run `cluster why` for details" };
    pub(crate) const NO_CERTIFICATE: Self =
        Self { status: 503, why: "this host name has no certificate yet; run `cluster why` for details" };
    pub(crate) const UPSTREAM_TIMEOUT: Self = Self { status: 504, why: "timed out waiting for a response from the service" };
    pub(crate) const LOOP_DETECTED: Self =
        Self { status: 508, why: "routing loop detected: the request has passed through the cluster's routers too many times" };

    /// Returns a 400 error for a malformed or ambiguous request.
    pub(crate) fn bad_request(why: &'static str) -> Self {
        Self { status: 400, why }
    }

    /// Returns the status if the error means that no replica has answered.
    pub(crate) fn outage_status(self) -> Option<StatusCode> {
        StatusCode::from_u16(self.status).ok().filter(|_| matches!(self.status, 502..=504))
    }

    /// Builds the HTTP response.
    pub(crate) fn response(self) -> Response<ResponseBody> {
        let mut response = ResponseBody::text(StatusCode::from_u16(self.status).unwrap_or_default(), format!("{}\n", self.why));
        let (name, value) = match self.status {
            // The connection must be closed because the start of the next request is unknown.
            400 | 408 | 413 => (header::CONNECTION, "close"),
            401 => (header::WWW_AUTHENTICATE, "Basic realm=\"restricted\", charset=\"UTF-8\""),
            503 => (header::RETRY_AFTER, "5"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}
