//! What a request says of itself, as far as it may be believed, and what of that goes on to a replica. Each request is written anew from these
//! parts, so no replica reads another host, path or length than we did.

mod path;

use std::net::IpAddr;

use cluster_types::route::AppProtocol;
use cluster_types::{Routing, Scheme};
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::uri::{Authority, PathAndQuery};
use http::{Method, Request, Uri, Version};
use http_body::Body;

use crate::door::Peer;
use crate::refusal::Refusal;

pub(crate) const EVENTS: &str = "text/event-stream";
pub(crate) static REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
static FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// How often a request came through a router of the cluster.
static ROUNDS: HeaderName = HeaderName::from_static("x-cluster-rounds");
/// So many headers a request gets from us.
const ADDED: usize = 7;
/// Headers of one connection, beside those that `Connection` names.
const OF_THE_CONNECTION: [&str; 8] =
    ["connection", "keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection", "te", "transfer-encoding", "upgrade"];
/// The beginnings of what only we and trusted balancers say.
const OURS: [&str; 3] = ["x-forwarded-", "forwarded", "x-real-ip"];

/// A request without its body, as a replica will get it.
#[derive(Clone)]
pub(crate) struct Head {
    pub(crate) parts: Parts,
    /// Without port, in small letters.
    pub(crate) host: String,
    pub(crate) client: IpAddr,
    /// What the client used: a balancer may have ended its TLS.
    pub(crate) scheme: Scheme,
}

impl Head {
    pub(crate) fn read(mut parts: Parts, has_body: bool, peer: &Peer, routing: &Routing) -> Result<Self, Refusal> {
        let (named, rounds) = (authority(&parts)?, next_round(&parts.headers)?);
        let host = bare(&named).ok_or(Refusal::unclear("its Host is no name"))?;
        let mut codings = parts.headers.get_all(header::TRANSFER_ENCODING).iter();
        if codings.next().is_some_and(|only| !only.as_bytes().eq_ignore_ascii_case(b"chunked")) || codings.next().is_some() {
            return Err(Refusal::unclear("its body has another coding than chunked"));
        }
        let target = parts.uri.path_and_query().filter(|_| parts.method != Method::CONNECT);
        parts.uri = path::plain(target.cloned().ok_or(Refusal::unclear("it names no path"))?)?.into();
        let is_trusted = !routing.proxy_protocol && routing.trusts(peer.address);
        let may_upgrade = parts.version == Version::HTTP_11 && !has_body;
        renew(&mut parts.headers, is_trusted, may_upgrade);
        parts.headers.reserve(ADDED);
        parts.headers.insert(&HOST, named.clone());
        parts.headers.insert(header::HOST, named);
        parts.headers.insert(&ROUNDS, rounds);
        parts.headers.entry(&REQUEST_ID).or_insert_with(|| value(&format!("{:016x}", rand::random::<u64>())));
        let mut head = Self { parts, host, client: peer.address, scheme: peer.scheme };
        let (way, client) = if is_trusted { head.believe(routing) } else { (peer.text.clone(), peer.text.clone()) };
        for (name, value) in [(&FOR, way), (&REAL_IP, client), (&PROTO, HeaderValue::from_static(head.scheme.word()))] {
            head.parts.headers.insert(name, value);
        }
        Ok(head)
    }

    /// The client is the last one before the balancers; what stands before him is his own word. Gives the way from him on, and him.
    fn believe(&mut self, routing: &Routing) -> (HeaderValue, HeaderValue) {
        let mut way = self.client.to_string();
        for before in words(&self.parts.headers, &FOR).rev().map_while(|word| word.parse::<IpAddr>().ok()) {
            if routing.trusts(self.client) {
                (self.client, way) = (before.to_canonical(), format!("{before}, {way}"));
            }
        }
        self.scheme = words(&self.parts.headers, &PROTO).next_back().and_then(|word| word.parse().ok()).unwrap_or(self.scheme);
        (value(&way), value(&self.client.to_string()))
    }

    pub(crate) fn request<B: Body>(&self, protocol: AppProtocol, body: B) -> Request<B> {
        let mut parts = self.parts.clone();
        parts.version = Version::HTTP_11;
        if protocol == AppProtocol::H2c {
            let authority = parts.headers.remove(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
            let uri = Uri::builder().scheme("http").authority(authority.unwrap_or(Authority::from_static("localhost")));
            (parts.uri, parts.version) = (uri.path_and_query(self.target()).build().unwrap_or_default(), Version::HTTP_2);
        } else if !body.is_end_stream() && !parts.headers.contains_key(header::CONTENT_LENGTH) {
            parts.headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        Request::from_parts(parts, body)
    }

    /// The same client's question to another service, without a body.
    pub(crate) fn aside(&self, host: &str, target: &str) -> Result<Self, Refusal> {
        let mut aside = self.clone();
        (aside.parts.method, aside.parts.uri) = (Method::GET, target.parse().map_err(|_| Refusal::CLOSED)?);
        strip(&mut aside.parts.headers, |name| name.starts_with("content-") || name.starts_with("if-") || name == "range");
        for (name, said) in [("host", host), ("x-forwarded-method", self.parts.method.as_str()), ("x-forwarded-uri", self.target())] {
            aside.parts.headers.insert(name, value(said));
        }
        Ok(aside)
    }

    /// Its path and query.
    pub(crate) fn target(&self) -> &str {
        self.parts.uri.path_and_query().map_or("/", PathAndQuery::as_str)
    }

    /// The query stays. What a step makes of a path must be as plain as what a client sends.
    pub(crate) fn set_path(&mut self, path: &str) -> Result<(), Refusal> {
        let query =
            self.parts.uri.query().map(|query| format!("{}{query}", if path.contains('?') { '&' } else { '?' })).unwrap_or_default();
        let target = format!("/{path}{query}").try_into().map_err(|_| Refusal::unclear("its path is too long"))?;
        path::plain(target).map(|plain| self.parts.uri = plain.into())
    }

    /// The same request as a careless server reads its path, if that may be otherwise.
    pub(crate) fn loosely(&self) -> Result<Option<Self>, Refusal> {
        let Some(path) = path::loose(self.parts.uri.path()) else { return Ok(None) };
        let mut loose = self.clone();
        loose.set_path(&path).map(|()| Some(loose))
    }

    pub(crate) fn url(&self, scheme: Scheme) -> String {
        format!("{}://{}{}", scheme.word(), self.host, self.target())
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        let all = str::from_utf8(self.parts.headers.get(header::COOKIE)?.as_bytes()).ok()?;
        all.split(';').find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
    }

    /// A handshake that had no answer has opened nothing, so an upgrade is as its method.
    pub(crate) fn may_repeat(&self) -> bool {
        self.parts.method.is_idempotent()
    }

    pub(crate) fn upgrades(&self) -> bool {
        self.parts.headers.contains_key(header::UPGRADE)
    }

    pub(crate) fn is_grpc(&self) -> bool {
        let headers = &self.parts.headers;
        self.parts.version == Version::HTTP_2 && has_type(headers, "application/grpc") && !has_type(headers, "application/grpc-web")
    }

    pub(crate) fn wants_events(&self) -> bool {
        words(&self.parts.headers, &header::ACCEPT).any(|kind| kind.starts_with(EVENTS))
    }
}

fn authority(parts: &Parts) -> Result<HeaderValue, Refusal> {
    let mut named = parts.headers.get_all(header::HOST).iter();
    match (named.next(), named.next(), parts.uri.authority().map(Authority::as_str)) {
        (None, _, Some(authority)) if parts.version == Version::HTTP_2 => Ok(value(authority)),
        (Some(host), None, authority) if authority.is_none_or(|it| it.as_bytes().eq_ignore_ascii_case(host.as_bytes())) => Ok(host.clone()),
        _ => Err(Refusal::unclear("a request has one Host, and that is the one of its address")),
    }
}

/// The host without its port and the dot at its end.
fn bare(named: &HeaderValue) -> Option<String> {
    let named = named.to_str().ok()?;
    let (host, port) = named.rsplit_once(':').filter(|_| !named.ends_with(']')).unwrap_or((named, ""));
    let signs: &[u8] = if host.starts_with('[') { b"[]:." } else { b"-._" };
    let is_name =
        !host.is_empty() && !host.starts_with('.') && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte));
    (is_name && port.bytes().all(|digit| digit.is_ascii_digit())).then(|| host.trim_end_matches('.').to_ascii_lowercase())
}

fn next_round(headers: &HeaderMap) -> Result<HeaderValue, Refusal> {
    let rounds = words(headers, &ROUNDS).next().and_then(|rounds| rounds.parse().ok()).unwrap_or(0_usize);
    ["1", "2", "3"].get(rounds).copied().map(HeaderValue::from_static).ok_or(Refusal::CIRCLE)
}

/// Makes the headers of the client's connection those of ours. It comes before we add any, so no client has ours taken away.
fn renew(headers: &mut HeaderMap, is_trusted: bool, may_upgrade: bool) {
    let takes_trailers = names(headers, &header::TE, "trailers");
    // Within HTTP/2 a client would send requests that no route has seen.
    let is_http = |word: &str| ["h2", "http/"].iter().any(|front| is_spelled(word, front));
    let upgrade = headers.get(header::UPGRADE).filter(|_| may_upgrade && names(headers, &header::CONNECTION, "upgrade"));
    let upgrade = upgrade.filter(|it| it.to_str().is_ok() && !words(headers, &header::UPGRADE).any(is_http)).cloned();
    // We ask for the body ourselves. `Proxy` becomes HTTP_PROXY to a CGI program.
    strip(headers, |name| {
        ["expect", "proxy"].contains(&name) || (OURS.iter().any(|it| is_spelled(name, it)) && (!is_trusted || name.contains('_')))
    });
    if takes_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if let Some(upgrade) = upgrade {
        headers.extend([(header::CONNECTION, HeaderValue::from_static("Upgrade")), (header::UPGRADE, upgrade)]);
    }
    // HTTP/2 sends cookies one by one, and older servers read the first.
    if headers.get_all(header::COOKIE).iter().nth(1).is_some() {
        let all = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect::<Vec<_>>().join(&b"; "[..]);
        headers.insert(header::COOKIE, HeaderValue::from_bytes(&all).unwrap_or_else(|_| value("")));
    }
}

/// Takes away what belongs to one connection alone, and what `also` names. A length beside a coding is not that of the body.
pub(crate) fn strip(headers: &mut HeaderMap, also: impl Fn(&str) -> bool) {
    let named: Vec<&str> = words(headers, &header::CONNECTION).filter(|word| !word.eq_ignore_ascii_case("keep-alive")).take(32).collect();
    let goes = |name: &str| {
        let is_overruled = name == "content-length" && headers.contains_key(header::TRANSFER_ENCODING);
        OF_THE_CONNECTION.contains(&name) || named.iter().any(|word| word.eq_ignore_ascii_case(name)) || is_overruled || also(name)
    };
    let going: Vec<HeaderName> = headers.keys().filter(|name| goes(name.as_str())).cloned().collect();
    going.iter().for_each(|name| drop(headers.remove(name)));
}

/// Takes a header away in all its spellings.
pub(crate) fn remove(headers: &mut HeaderMap, name: &HeaderName) {
    let is_same = |other: &&HeaderName| other.as_str().len() == name.as_str().len() && is_spelled(other.as_str(), name.as_str());
    headers.keys().filter(is_same).cloned().collect::<Vec<_>>().iter().for_each(|other| drop(headers.remove(other)));
}

/// Whether a name begins so, to a server that reads `_` and `.` as `-`.
fn is_spelled(name: &str, front: &str) -> bool {
    let plain = |byte: u8| if matches!(byte, b'_' | b'.') { b'-' } else { byte.to_ascii_lowercase() };
    name.len() >= front.len() && name.bytes().zip(front.bytes()).all(|(one, other)| plain(one) == plain(other))
}

/// The words of a header that is a list. One that is no text is the empty one.
pub(crate) fn words<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl DoubleEndedIterator<Item = &'a str> + use<'a> {
    let all = headers.get_all(name).into_iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    all.map(|word| str::from_utf8(word.trim_ascii()).unwrap_or_default())
}

pub(crate) fn names(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    words(headers, name).any(|other| other.eq_ignore_ascii_case(word))
}

pub(crate) fn has_type(headers: &HeaderMap, front: &str) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(front.as_bytes()))
}

/// Of texts that were headers or addresses before, and so have no control character.
pub(crate) fn value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""))
}
