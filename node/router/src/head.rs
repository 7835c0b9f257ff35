//! Validates a request's method, target and headers, and prepares them for a replica. Each upstream
//! request is rebuilt from the validated parts, so a replica cannot see a different host, path or
//! length than the router did.

pub(crate) mod path;

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use cluster_types::{RoutingConfig, Scheme};
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::uri::{Authority, PathAndQuery};
use http::{Method, Request, Uri, Version};

use crate::error_response::ErrorResponse;
use crate::listener::Peer;
use crate::listener::scanner::{RawQuery, percent_encode};

pub(crate) const EVENT_STREAM_TYPE: &str = "text/event-stream";
/// The address of a client that a trusted load balancer has described in a form that cannot be read.
pub(crate) const UNKNOWN_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
pub(crate) static REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
static X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// Counts how many times a request has passed through the cluster's routers, to detect loops.
static X_CLUSTER_ROUNDS: HeaderName = HeaderName::from_static("x-cluster-rounds");
/// The host of an HTTP/1.0 request that names none. No route can have this name.
const UNNAMED_HOST: &str = "_";
/// The number of headers that the router adds to a request.
const ADDED_HEADER_COUNT: usize = 7;
/// The hop-by-hop headers, in addition to those listed in `Connection`.
const HOP_BY_HOP_HEADERS: [&str; 8] =
    ["connection", "keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection", "te", "transfer-encoding", "upgrade"];
/// The name prefixes of the headers that only the router and trusted load balancers may set.
const FORWARDING_HEADER_PREFIXES: [&str; 3] = ["x-forwarded-", "forwarded", "x-real-ip"];

/// A request without its body, as it will be sent to a replica.
#[derive(Clone)]
pub(crate) struct RequestHead {
    pub(crate) parts: Parts,
    /// The host name in lowercase, without the port.
    pub(crate) host: String,
    pub(crate) client: IpAddr,
    /// The scheme that the client used. A load balancer may have terminated TLS.
    pub(crate) scheme: Scheme,
    /// The target that the replica receives, if it differs from the normalized one in `parts`.
    pub(crate) raw_target: Option<PathAndQuery>,
    /// Whether a server could interpret the raw target as containing a `..` segment.
    pub(crate) has_parent_segment: bool,
}

impl RequestHead {
    pub(crate) fn parse(mut parts: Parts, peer: &Peer, routing: &RoutingConfig) -> Result<Self, ErrorResponse> {
        let (named, rounds) = (authority(&parts)?, next_hop_count(&parts.headers)?);
        let host = normalize_host(&named).ok_or(ErrorResponse::bad_request("invalid Host header"))?;
        let mut codings = parts.headers.get_all(header::TRANSFER_ENCODING).iter();
        if codings.next().is_some_and(|only| !only.as_bytes().eq_ignore_ascii_case(b"chunked")) || codings.next().is_some() {
            return Err(ErrorResponse::bad_request("unsupported Transfer-Encoding: only chunked is allowed"));
        }
        let target = parts.uri.path_and_query().filter(|_| parts.method != Method::CONNECT);
        let target = target.cloned().ok_or(ErrorResponse::bad_request("the request target must be a path"))?;
        let (normalized, has_parent_segment) = match path::normalize(target.clone()) {
            Ok(normalized) => (normalized, false),
            Err(error) => (path::resolve_parents(&target).ok_or(error)?, true),
        };
        let raw_target = (target != normalized).then_some(target);
        parts.uri = normalized.into();
        let is_trusted = !routing.proxy_protocol && routing.trusts(peer.address);
        sanitize_headers(&mut parts.headers, is_trusted, parts.version);
        parts.headers.reserve(ADDED_HEADER_COUNT);
        parts.headers.insert(&X_FORWARDED_HOST, named.clone());
        parts.headers.insert(header::HOST, named);
        parts.headers.insert(&X_CLUSTER_ROUNDS, rounds);
        parts.headers.entry(&REQUEST_ID).or_insert_with(new_request_id);
        let mut head = Self { parts, host, client: peer.address, scheme: peer.scheme, raw_target, has_parent_segment };
        let (way, client) = if is_trusted { head.apply_forwarded_headers(routing) } else { (peer.text.clone(), peer.text.clone()) };
        for (name, value) in
            [(&X_FORWARDED_FOR, way), (&X_REAL_IP, client), (&X_FORWARDED_PROTO, HeaderValue::from_static(head.scheme.word()))]
        {
            head.parts.headers.insert(name, value);
        }
        Ok(head)
    }

    /// Takes the client's address and scheme from a trusted load balancer's headers. The client is
    /// the rightmost address in `X-Forwarded-For` that is not a trusted load balancer. Entries to
    /// its left are dropped, because the client could have forged them. Returns the new
    /// `X-Forwarded-For` and `X-Real-IP` values.
    fn apply_forwarded_headers(&mut self, routing: &RoutingConfig) -> (HeaderValue, HeaderValue) {
        let mut way = self.client.to_string();
        for entry in header_tokens(&self.parts.headers, &X_FORWARDED_FOR).rev() {
            self.client = forwarded_address(entry).unwrap_or(UNKNOWN_CLIENT);
            way = format!("{}, {way}", self.client);
            if self.client == UNKNOWN_CLIENT || !routing.trusts(self.client) {
                break;
            }
        }
        self.scheme =
            header_tokens(&self.parts.headers, &X_FORWARDED_PROTO).next_back().and_then(|word| word.parse().ok()).unwrap_or(self.scheme);
        (header_value(&way), header_value(&self.client.to_string()))
    }

    /// Adds the forwarding headers that only Traefik sets. The port that a trusted load balancer has
    /// reported is kept.
    pub(crate) fn add_traefik_headers(&mut self, server: &HeaderValue) {
        let host = self.parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let port = host.and_then(|host| host.rsplit_once(':')?.1.parse().ok()).unwrap_or(self.scheme.port());
        self.parts.headers.entry("x-forwarded-port").or_insert(port.into());
        self.parts.headers.insert("x-forwarded-server", server.clone());
    }

    pub(crate) fn http2_request<B>(&self, scheme: Scheme, body: B) -> Request<B> {
        let mut parts = self.parts.clone();
        let authority = parts.headers.remove(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let uri = Uri::builder().scheme(scheme.word()).authority(authority.unwrap_or(Authority::from_static("localhost")));
        (parts.uri, parts.version) = (uri.path_and_query(self.upstream_target()).build().unwrap_or_default(), Version::HTTP_2);
        Request::from_parts(parts, body)
    }

    /// Builds a GET request without a body to another service on behalf of the same client.
    pub(crate) fn subrequest(&self, host: &str, target: &str) -> Result<Self, ErrorResponse> {
        let mut aside = Self { raw_target: None, ..self.clone() };
        (aside.parts.method, aside.parts.uri) = (Method::GET, target.parse().map_err(|_| ErrorResponse::MISSING_DEPENDENCY)?);
        strip_hop_by_hop(&mut aside.parts.headers, |name| name.starts_with("content-") || name.starts_with("if-") || name == "range");
        for (name, said) in [("host", host), ("x-forwarded-method", self.parts.method.as_str())] {
            aside.parts.headers.insert(name, header_value(said));
        }
        let original = HeaderValue::from_bytes(&self.with_raw_query(self.target()));
        aside.parts.headers.insert("x-forwarded-uri", original.map_err(|_| ErrorResponse::bad_request("invalid request target"))?);
        Ok(aside)
    }

    /// Returns the path and query that the replica receives.
    pub(crate) fn upstream_target(&self) -> &str {
        self.raw_target.as_ref().map_or_else(|| self.target(), PathAndQuery::as_str)
    }

    /// Gives a target the query as the client sent it, if that had to be encoded.
    pub(crate) fn with_raw_query<'a>(&self, target: &'a str) -> Cow<'a, [u8]> {
        let raw = self.parts.extensions.get::<RawQuery>();
        let restored = raw.and_then(|RawQuery(raw)| Some([target.strip_suffix(&percent_encode(raw))?.as_bytes(), raw].concat()));
        restored.map_or(Cow::Borrowed(target.as_bytes()), Cow::Owned)
    }

    /// Returns the normalized path and the query.
    pub(crate) fn target(&self) -> &str {
        self.parts.uri.path_and_query().map_or("/", PathAndQuery::as_str)
    }

    /// Replaces the path and keeps the query. A path from a middleware is normalized and validated
    /// like one from a client.
    fn set_path(&mut self, path: &str) -> Result<(), ErrorResponse> {
        let target = self.with_query(path).ok_or(ErrorResponse::bad_request("the request path is too long"))?;
        path::normalize(target).map(|plain| (self.parts.uri, self.raw_target) = (plain.into(), None))
    }

    fn with_query(&self, path: &str) -> Option<PathAndQuery> {
        let query =
            self.parts.uri.query().map(|query| format!("{}{query}", if path.contains('?') { '&' } else { '?' })).unwrap_or_default();
        format!("/{}{query}", path.strip_prefix('/').unwrap_or(path)).try_into().ok()
    }

    /// Applies a middleware's `edit` to the path. The raw path is edited as well, and is kept only if
    /// it still normalizes to the same path and cannot be mistaken for a URL with a host.
    pub(crate) fn edit_path(&mut self, edit: impl Fn(&str) -> Option<String>) -> Result<(), ErrorResponse> {
        let Some(path) = edit(self.parts.uri.path()) else { return Ok(()) };
        let raw = self.raw_target.as_ref().and_then(|raw| self.with_query(&edit(raw.path())?));
        self.set_path(&path)?;
        let is_equivalent = |raw: &PathAndQuery| path::normalize(raw.clone()).is_ok_and(|normalized| normalized.as_str() == self.target());
        self.raw_target = raw.filter(|raw| is_equivalent(raw) && path::without_authority(raw.path()).is_none());
        Ok(())
    }

    /// Returns a copy of the request with exactly this path, which is not normalized.
    pub(crate) fn with_literal_path(&self, path: &str) -> Option<Self> {
        let mut copy = self.clone();
        copy.parts.uri = self.with_query(path)?.into();
        Some(copy)
    }

    /// Returns a copy of the request with the normalized form of this path.
    pub(crate) fn with_path(&self, path: &str) -> Result<Self, ErrorResponse> {
        let mut copy = self.clone();
        copy.set_path(path).map(|()| copy)
    }

    /// Returns a copy of the request with the path as a lenient server would interpret it, or
    /// `None` if the path has no characters that such a server treats differently.
    pub(crate) fn with_lenient_path(&self) -> Result<Option<Self>, ErrorResponse> {
        path::lenient_path(self.parts.uri.path()).map(|path| self.with_path(&path)).transpose()
    }

    pub(crate) fn url(&self, scheme: Scheme) -> String {
        format!("{}://{}{}", scheme.word(), self.host, self.upstream_target())
    }

    pub(crate) fn normalized_url(&self) -> String {
        format!("{}://{}{}", self.scheme.word(), self.host, self.target())
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        let all = self.parts.headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        all.filter_map(|cookie| str::from_utf8(cookie).ok()).find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns whether the request can be retried. Only the method matters, even for an upgrade
    /// request, because a handshake that got no response has not opened a tunnel.
    pub(crate) fn is_idempotent(&self) -> bool {
        self.parts.method.is_idempotent()
    }

    pub(crate) fn upgrades(&self) -> bool {
        self.parts.headers.contains_key(header::UPGRADE)
    }

    pub(crate) fn is_grpc(&self) -> bool {
        let headers = &self.parts.headers;
        self.parts.version == Version::HTTP_2 && has_type(headers, "application/grpc") && !has_type(headers, "application/grpc-web")
    }

    pub(crate) fn accepts_event_stream(&self) -> bool {
        header_tokens(&self.parts.headers, &header::ACCEPT).any(|kind| kind.starts_with(EVENT_STREAM_TYPE))
    }
}

/// Parses an entry of `X-Forwarded-For`. Some load balancers add the port, or brackets around an
/// IPv6 address.
fn forwarded_address(entry: &str) -> Option<IpAddr> {
    let bare = entry.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(entry);
    let address = bare.parse().or_else(|_| entry.parse().map(|with_port: SocketAddr| with_port.ip()));
    address.ok().map(|address: IpAddr| address.to_canonical())
}

fn new_request_id() -> HeaderValue {
    let bits = rand::random::<u64>();
    let digits: [u8; 16] = std::array::from_fn(|index| b"0123456789abcdef"[((bits >> (4 * index)) & 0xf) as usize]);
    HeaderValue::from_bytes(&digits).unwrap_or(HeaderValue::from_static(""))
}

fn authority(parts: &Parts) -> Result<HeaderValue, ErrorResponse> {
    let mut named = parts.headers.get_all(header::HOST).iter();
    match (named.next(), named.next(), parts.uri.authority().map(Authority::as_str)) {
        (Some(host), None, None) => Ok(host.clone()),
        (None, _, Some(authority)) if parts.version != Version::HTTP_11 => Ok(header_value(authority)),
        // Health checks of load balancers send this. Only a route for `*` matches it.
        (None, _, None) if parts.version == Version::HTTP_10 => Ok(HeaderValue::from_static(UNNAMED_HOST)),
        // A cache in front of the router might store the response under the other name.
        (Some(host), None, Some(authority)) if normalize_host(host) == normalize_host(&header_value(authority)) => {
            Ok(header_value(authority))
        }
        _ => Err(ErrorResponse::bad_request("the request must have exactly one Host header, which must match the request target")),
    }
}

/// Returns the lowercase host without its port and trailing dot, or `None` if it is invalid.
fn normalize_host(named: &HeaderValue) -> Option<String> {
    let named = named.to_str().ok()?;
    let (host, port) = named.rsplit_once(':').filter(|_| !named.ends_with(']')).unwrap_or((named, ""));
    let signs: &[u8] = if host.starts_with('[') { b"[]:." } else { b"-._" };
    let is_name =
        !host.is_empty() && !host.starts_with('.') && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte));
    (is_name && port.bytes().all(|digit| digit.is_ascii_digit())).then(|| host.trim_end_matches('.').to_ascii_lowercase())
}

fn next_hop_count(headers: &HeaderMap) -> Result<HeaderValue, ErrorResponse> {
    let rounds = header_tokens(headers, &X_CLUSTER_ROUNDS).next().and_then(|rounds| rounds.parse().ok()).unwrap_or(0_usize);
    ["1", "2", "3"].get(rounds).copied().map(HeaderValue::from_static).ok_or(ErrorResponse::LOOP_DETECTED)
}

/// Replaces the client's hop-by-hop headers with the headers needed for the upstream connection.
/// This runs before the router adds its own headers, so a client cannot get those removed by
/// listing them in `Connection`.
fn sanitize_headers(headers: &mut HeaderMap, is_trusted: bool, version: Version) {
    let takes_trailers = has_token(headers, &header::TE, "trailers");
    // Upgrades to HTTP/2 are not forwarded, because the client could then send requests that bypass
    // routing. Only the first `Upgrade` field is forwarded, so the others do not matter.
    let is_http = |word: &str| ["h2", "http/"].iter().any(|front| has_normalized_prefix(word, front));
    let upgrade =
        headers.get(header::UPGRADE).filter(|_| version == Version::HTTP_11 && has_token(headers, &header::CONNECTION, "upgrade"));
    let upgrade = upgrade.filter(|it| it.to_str().is_ok_and(|words| !words.split(',').map(str::trim).any(is_http))).cloned();
    // Remove `Expect`, which the router handles itself, and `Proxy`, which a CGI program would turn
    // into the `HTTP_PROXY` environment variable.
    strip_hop_by_hop(headers, |name| {
        ["expect", "proxy"].contains(&name)
            || (FORWARDING_HEADER_PREFIXES.iter().any(|it| has_normalized_prefix(name, it)) && (!is_trusted || name.contains('_')))
    });
    if takes_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if let Some(upgrade) = upgrade {
        headers.extend([(header::CONNECTION, HeaderValue::from_static("Upgrade")), (header::UPGRADE, upgrade)]);
    }
    // Join multiple `Cookie` headers into one. HTTP/2 sends each cookie as a separate header, but
    // older servers read only the first.
    if version == Version::HTTP_2 && headers.get_all(header::COOKIE).iter().nth(1).is_some() {
        let all = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect::<Vec<_>>().join(&b"; "[..]);
        headers.insert(header::COOKIE, HeaderValue::from_bytes(&all).unwrap_or_else(|_| header_value("")));
    }
}

/// Removes the hop-by-hop headers and those for which `also` returns true. `Content-Length` is
/// removed if `Transfer-Encoding` overrides it.
pub(crate) fn strip_hop_by_hop(headers: &mut HeaderMap, also: impl Fn(&str) -> bool) {
    let named: Vec<&str> =
        header_tokens(headers, &header::CONNECTION).filter(|word| !word.eq_ignore_ascii_case("keep-alive")).take(32).collect();
    let goes = |name: &str| {
        let is_overruled = name == "content-length" && headers.contains_key(header::TRANSFER_ENCODING);
        HOP_BY_HOP_HEADERS.contains(&name) || named.iter().any(|word| word.eq_ignore_ascii_case(name)) || is_overruled || also(name)
    };
    let going: Vec<HeaderName> = headers.keys().filter(|name| goes(name.as_str())).cloned().collect();
    going.iter().for_each(|name| drop(headers.remove(name)));
}

/// Returns whether a request may have this field after its body. Some servers merge trailers into
/// the headers, so fields that affect framing, routing or authentication are excluded.
pub(crate) fn may_be_trailer(name: &HeaderName) -> bool {
    let name = name.as_str();
    let describes_content = matches!(name.strip_prefix("content-"), Some("encoding" | "length" | "range" | "type"));
    !describes_content
        && !matches!(name, "authorization" | "cache-control" | "host" | "max-forwards" | "set-cookie" | "trailer")
        && !HOP_BY_HOP_HEADERS.contains(&name)
        && !FORWARDING_HEADER_PREFIXES.iter().any(|prefix| has_normalized_prefix(name, prefix))
}

/// Removes a header, including its spellings with `_` or `.` instead of `-`.
pub(crate) fn remove(headers: &mut HeaderMap, name: &HeaderName) {
    let is_same = |other: &&HeaderName| other.as_str().len() == name.as_str().len() && has_normalized_prefix(other.as_str(), name.as_str());
    headers.keys().filter(is_same).cloned().collect::<Vec<_>>().iter().for_each(|other| drop(headers.remove(other)));
}

/// Returns whether `name` starts with `front`, ignoring case and treating `_` and `.` as `-` like
/// some servers do.
fn has_normalized_prefix(name: &str, front: &str) -> bool {
    let plain = |byte: u8| if matches!(byte, b'_' | b'.') { b'-' } else { byte.to_ascii_lowercase() };
    name.len() >= front.len() && name.bytes().zip(front.bytes()).all(|(one, other)| plain(one) == plain(other))
}

/// Returns the tokens of a comma-separated header. A token that is not valid UTF-8 becomes an empty
/// string.
pub(crate) fn header_tokens<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl DoubleEndedIterator<Item = &'a str> + use<'a> {
    let all = headers.get_all(name).into_iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    all.map(|word| str::from_utf8(word.trim_ascii()).unwrap_or_default())
}

pub(crate) fn has_token(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    header_tokens(headers, name).any(|other| other.eq_ignore_ascii_case(word))
}

pub(crate) fn has_type(headers: &HeaderMap, front: &str) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(front.as_bytes()))
}

/// Converts text to a header value. The text must come from a header or an address, so that it has
/// no control characters.
pub(crate) fn header_value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""))
}
