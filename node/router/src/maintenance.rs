//! A route's maintenance page, which is shown while it is on and when no replica answers.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use cluster_types::route::Maintenance;
use http::{HeaderValue, Response, StatusCode, header};
use ipnet::IpNet;

use crate::head::UNKNOWN_CLIENT;
use crate::response_body::ResponseBody;

/// How long a request that changes nothing waits for a replica if there is a page to show instead.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(5);
const BUILT_IN_PAGE: &str = include_str!("maintenance.html");

/// The compiled form of a [`Maintenance`].
pub(crate) struct MaintenancePage {
    html: Bytes,
    is_on: bool,
    allowed: Vec<IpNet>,
}

impl MaintenancePage {
    pub(crate) fn of(Maintenance { page, is_on, allowed, scope: _ }: &Maintenance) -> Self {
        let html = if page.is_empty() { BUILT_IN_PAGE.into() } else { page.clone().into() };
        Self { html, is_on: *is_on, allowed: allowed.clone() }
    }

    /// Returns whether a client gets the page even though a replica would answer.
    pub(crate) fn is_on_for(&self, client: IpAddr) -> bool {
        self.is_on && (client == UNKNOWN_CLIENT || !self.allowed.iter().any(|range| range.contains(&client)))
    }

    pub(crate) fn response(&self, status: StatusCode) -> Response<ResponseBody> {
        let mut response = ResponseBody::local(status, "text/html; charset=utf-8", self.html.clone());
        // A cache must not go on showing the page after the service is back.
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("30"));
        response
    }
}
