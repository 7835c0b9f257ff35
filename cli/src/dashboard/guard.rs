//! Keeps other web sites away from the dashboard, and limits what its pages may load.

use axum::extract::{Request, State};
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::Login;

const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    frame-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'";
/// The terminal emulator generates its styles, so it runs in a frame with a policy of its own.
const TERMINAL_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; connect-src 'self'; \
    frame-ancestors 'self'; base-uri 'none'; form-action 'none'";

pub(super) async fn check(State(login): State<Login>, request: Request, next: Next) -> Response {
    let policy = if request.uri().path() == "/terminal.html" { TERMINAL_POLICY } else { PAGE_POLICY };
    let mut response = match is_own_request(login.origin(), request.method(), request.headers()) {
        true => next.run(request).await,
        false => (StatusCode::FORBIDDEN, "The request is for another host, or comes from another site.\n").into_response(),
    };
    let headers = [
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

/// `published` is the origin of a published dashboard. Otherwise the host must be a loopback name, which
/// defeats DNS rebinding. Its port may differ from ours, as it does through an SSH tunnel.
fn is_own_request(published: Option<&str>, method: &Method, headers: &HeaderMap) -> bool {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
    let (scheme, is_own_host) = match published {
        Some(origin) => ("https", origin.strip_prefix("https://") == Some(name)),
        None => ("http", ["127.0.0.1", "localhost", "[::1]"].contains(&name)),
    };
    let only_reads = method.is_safe() && !headers.contains_key(header::UPGRADE);
    is_own_host && headers.get(header::ORIGIN).map_or(only_reads, |origin| *origin == format!("{scheme}://{host}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_and_the_origin_must_be_ours() {
        for (published, request, expected) in [
            (None, "GET host=localhost:81", true),
            (None, "POST host=[::1]:81 origin=http://[::1]:81", true),
            (None, "GET", false),
            (None, "GET host=localhost.evil.test:81 origin=http://localhost.evil.test:81", false),
            (None, "GET host=localhost:81 origin=http://localhost:82", false),
            (None, "GET host=localhost:81 upgrade=websocket", false),
            (None, "POST host=localhost:81 origin=null", false),
            (None, "POST host=localhost:81", false),
            (Some("https://ops.test"), "POST host=ops.test origin=https://ops.test", true),
            (Some("https://ops.test"), "POST host=ops.test origin=http://ops.test", false),
            (Some("https://ops.test"), "GET host=localhost", false),
        ] {
            let mut words = request.split(' ');
            let method = words.next().unwrap().parse().unwrap();
            let headers =
                words.filter_map(|word| word.split_once('=')).map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            assert_eq!(is_own_request(published, &method, &headers.collect()), expected, "{request}");
        }
    }
}
