//! What a client is told when nobody else answers.

use http::header::{self, HeaderValue};
use http::{Response, StatusCode};

use crate::answer::Answer;

/// Why a request goes no further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Refusal {
    status: u16,
    pub(crate) why: &'static str,
}

impl Refusal {
    pub(crate) const STRANGER: Self = Self { status: 401, why: "this needs a name and a password" };
    pub(crate) const FORBIDDEN: Self = Self { status: 403, why: "this is not open to your address" };
    pub(crate) const NO_ROUTE: Self = Self { status: 404, why: "no service answers under this name and path" };
    pub(crate) const SLOW: Self = Self { status: 408, why: "the request's body comes too slowly" };
    pub(crate) const TOO_LARGE: Self = Self { status: 413, why: "the request's body is larger than this route takes" };
    pub(crate) const CROWDED: Self = Self { status: 429, why: "too many requests are open" };
    pub(crate) const NO_ANSWER: Self = Self { status: 502, why: "the service ended the connection without an answer" };
    pub(crate) const UNREACHED: Self = Self { status: 502, why: "no replica of the service takes connections on this route's port" };
    pub(crate) const NOBODY: Self = Self { status: 503, why: "no replica of the service takes requests now" };
    pub(crate) const CLOSED: Self = Self { status: 503, why: "this route needs something that is not there: `cluster why` says what" };
    pub(crate) const UNCERTIFIED: Self =
        Self { status: 503, why: "this name has no certificate yet: `cluster why` says what it waits for" };
    pub(crate) const LATE: Self = Self { status: 504, why: "the service did not answer in time" };
    pub(crate) const CIRCLE: Self = Self { status: 508, why: "this name leads back to where the request comes from" };

    /// It can be read in two ways, or in none.
    pub(crate) fn unclear(why: &'static str) -> Self {
        Self { status: 400, why }
    }

    /// The whole answer.
    pub(crate) fn response(self) -> Response<Answer> {
        let mut response = Answer::text(StatusCode::from_u16(self.status).unwrap_or_default(), format!("{}\n", self.why));
        let (name, value) = match self.status {
            // Nobody knows where the next request would begin.
            400 | 408 | 413 => (header::CONNECTION, "close"),
            401 => (header::WWW_AUTHENTICATE, "Basic realm=\"restricted\", charset=\"UTF-8\""),
            503 => (header::RETRY_AFTER, "5"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}
