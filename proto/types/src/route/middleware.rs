//! Route middleware: the ordered options that process a request on its way to a service, and the
//! response on its way back.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{Scheme, options};
use crate::bytes::parse_bytes;

/// The syntax of each middleware, for error messages.
const SYNTAX: [&str; 16] = [
    "allow=ADDRESS…",
    "basic-auth=USER:HASH…",
    "compress",
    "deny=ADDRESS…",
    "error-page=URL STATUS…",
    "forward-auth=URL [HEADER…] [cookie:NAME…]",
    "max-body=SIZE",
    "prefix=PATH",
    "redirect=[PATTERN] URL",
    "redirect-permanent=[PATTERN] URL",
    "request-header=NAME: VALUE",
    "response-header=NAME: VALUE",
    "rewrite=PATTERN PATH",
    "strip=PATH…",
    "to-https",
    "use=NAME",
];
/// Marks the name of a cookie among the headers of `forward-auth`.
pub const COOKIE_PREFIX: &str = "cookie:";
/// The pattern of a redirect that does not specify one.
const MATCH_ALL: &str = "^.*";

/// A list of middleware, in the order in which it processes a request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Chain(pub Vec<Middleware>);

/// One processing step for requests or responses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Middleware {
    /// Redirects an HTTP request to the same URL with HTTPS.
    ToHttps {
        /// Whether the redirect is permanent.
        is_permanent: bool,
    },
    /// Redirects the client to another URL.
    Redirect {
        /// The regular expression to match against the full URL.
        pattern: String,
        /// The replacement, in which `$1` is the first capture group.
        to: String,
        /// Whether the redirect is permanent.
        is_permanent: bool,
    },
    /// Rewrites the path, given a regular expression and its replacement.
    Rewrite(String, String),
    /// Removes the first of these prefixes that matches the path.
    Strip(Vec<String>),
    /// Adds a prefix to the path.
    Prefix(String),
    /// Requires HTTP basic authentication. The users are given as `htpasswd` lines.
    BasicAuth(Vec<String>),
    /// Delegates authorization to another service, and copies the listed headers from its response
    /// to the request. The cookies that are listed with [`COOKIE_PREFIX`] go to the client.
    ForwardAuth(ServiceUrl, Vec<String>),
    /// Allows only clients in these address ranges.
    Allow(Vec<IpNet>),
    /// Denies clients in these address ranges.
    Deny(Vec<IpNet>),
    /// Sets a request header. An empty value removes the header.
    RequestHeader(String, String),
    /// Sets a response header. An empty value removes the header.
    ResponseHeader(String, String),
    /// Limits the size of the request body, in bytes.
    MaxBody(u64),
    /// Compresses responses for clients that accept it.
    Compress,
    /// Replaces the body of responses in these status ranges with a page from another service.
    ErrorPage(ServiceUrl, Vec<(u16, u16)>),
    /// Applies the cluster-wide chain with this name.
    Use(String),
}

/// The URL of a page on another service that has a route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceUrl {
    /// The scheme of the service's route.
    pub scheme: Scheme,
    /// The service's name or alias, or the host of its route.
    pub host: String,
    /// The container port. Defaults to the port of the service's route.
    pub port: Option<u16>,
    /// The path, including the query.
    pub path: String,
}

impl Middleware {
    /// Parses a middleware from an option's key and value.
    ///
    /// # Errors
    /// Returns a message that shows the expected syntax.
    pub fn parse(key: &str, value: &str) -> Result<Self, String> {
        let words: Vec<String> = value.split_whitespace().map(ToOwned::to_owned).collect();
        let redirect = |pattern: &str, to: &str| Self::Redirect { pattern: pattern.into(), to: to.into(), is_permanent: key != "redirect" };
        let header = || {
            value.split_once(':').map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).ok_or_else(|| syntax_error(key))
        };
        Ok(match (key, words.as_slice()) {
            ("to-https", _) if ["", "permanent"].contains(&value) => Self::ToHttps { is_permanent: !value.is_empty() },
            ("redirect" | "redirect-permanent", [to]) => redirect(MATCH_ALL, to),
            ("redirect" | "redirect-permanent", [pattern, to]) => redirect(pattern, to),
            ("rewrite", [pattern, to]) => Self::Rewrite(pattern.clone(), to.clone()),
            ("strip", [_, ..]) => Self::Strip(words),
            ("prefix", [path]) => Self::Prefix(path.clone()),
            ("basic-auth", [_, ..]) => Self::BasicAuth(words),
            ("forward-auth", [url, headers @ ..]) => Self::ForwardAuth(url.parse()?, headers.to_vec()),
            ("allow", [_, ..]) => Self::Allow(parse_addresses(&words)?),
            ("deny", [_, ..]) => Self::Deny(parse_addresses(&words)?),
            ("request-header", _) => header().map(|(name, value)| Self::RequestHeader(name, value))?,
            ("response-header", _) => header().map(|(name, value)| Self::ResponseHeader(name, value))?,
            ("max-body", [size]) => Self::MaxBody(parse_bytes(size)?),
            ("compress", []) => Self::Compress,
            ("error-page", [url, _, ..]) => {
                Self::ErrorPage(url.parse()?, words[1..].iter().map(|word| parse_status_range(word)).collect::<Result<_, _>>()?)
            }
            ("use", [name]) => Self::Use(name.clone()),
            _ => return Err(syntax_error(key)),
        })
    }

    /// Returns the other service to which this middleware sends requests, if any.
    #[must_use]
    pub fn target(&self) -> Option<&ServiceUrl> {
        if let Self::ForwardAuth(target, _) | Self::ErrorPage(target, _) = self { Some(target) } else { None }
    }

    pub(super) fn to_option(&self) -> (&'static str, String) {
        let range = |(from, to): &(u16, u16)| if from == to { from.to_string() } else { format!("{from}-{to}") };
        let (key, value) = match self {
            Self::ToHttps { is_permanent } => ("to-https", if *is_permanent { "permanent" } else { "" }.to_owned()),
            Self::Redirect { pattern, to, is_permanent } => {
                (if *is_permanent { "redirect-permanent" } else { "redirect" }, format!("{pattern} {to}"))
            }
            Self::Rewrite(pattern, to) => ("rewrite", format!("{pattern} {to}")),
            Self::Strip(paths) => ("strip", join_with_spaces(paths)),
            Self::Prefix(path) => ("prefix", path.clone()),
            Self::BasicAuth(users) => ("basic-auth", join_with_spaces(users)),
            Self::ForwardAuth(target, headers) => ("forward-auth", format!("{target} {}", join_with_spaces(headers))),
            Self::Allow(addresses) => ("allow", join_with_spaces(addresses)),
            Self::Deny(addresses) => ("deny", join_with_spaces(addresses)),
            Self::RequestHeader(name, value) => ("request-header", format!("{name}: {value}")),
            Self::ResponseHeader(name, value) => ("response-header", format!("{name}: {value}")),
            Self::MaxBody(bytes) => ("max-body", bytes.to_string()),
            Self::Compress => ("compress", String::new()),
            Self::ErrorPage(target, statuses) => ("error-page", format!("{target} {}", join_with_spaces(statuses.iter().map(range)))),
            Self::Use(name) => ("use", name.clone()),
        };
        (key, value.trim_end().to_owned())
    }
}

/// Parses IPv4 and IPv6 addresses and subnets.
///
/// # Errors
/// Returns a message that names the first invalid item.
pub fn parse_addresses(words: &[String]) -> Result<Vec<IpNet>, String> {
    let read = |word: &String| {
        let single = word.parse::<IpAddr>().map(IpNet::from);
        word.parse().or(single).map_err(|_| format!("`{word}` is not an IP address or subnet: use a value such as 192.0.2.7 or 10.0.0.0/8"))
    };
    words.iter().map(read).collect()
}

fn parse_status_range(word: &str) -> Result<(u16, u16), String> {
    let (from, to) = word.split_once('-').unwrap_or((word, word));
    let range = from.parse().ok().zip(to.parse().ok()).filter(|(from, to)| 400 <= *from && from <= to && *to < 600);
    range.ok_or_else(|| format!("`{word}` is not an HTTP error status: use a value such as 404 or 500-599"))
}

fn join_with_spaces<T: ToString>(words: impl IntoIterator<Item = T>) -> String {
    words.into_iter().map(|word| word.to_string()).collect::<Vec<_>>().join(" ")
}

fn syntax_error(key: &str) -> String {
    let keys = SYNTAX.map(|form| form.split_once('=').map_or(form, |(key, _)| key));
    match keys.iter().position(|known| *known == key) {
        Some(place) => format!("write {}", SYNTAX[place]),
        None => format!(
            "unknown option `{key}`: the middleware options are {}; the route options are port, \
             protocol, sticky, timeout, drain, certificate, rule, priority, internal, raw-path",
            keys.join(", ")
        ),
    }
}

impl Chain {
    /// Returns the names of the chains that this chain references.
    pub fn uses(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|middleware| if let Middleware::Use(name) = middleware { Some(name.as_str()) } else { None })
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|middleware| options::format_option(middleware.to_option())).collect::<Vec<_>>().join(","))
    }
}

impl FromStr for Chain {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        options::parse(text)?.iter().map(|(key, value)| Middleware::parse(key, value)).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for ServiceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        write!(f, "{}://{}{port}{}", self.scheme.word(), self.host, self.path)
    }
}

impl FromStr for ServiceUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not a service URL: write http://SERVICE:PORT/PATH");
        let (scheme, rest) = text.split_once("://").ok_or_else(wrong)?;
        let (place, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = place.split_once(':').map_or((place, None), |(host, port)| (host, Some(port)));
        let port = port.map(str::parse).transpose().map_err(|_| wrong())?;
        Ok(Self { scheme: scheme.parse()?, host: host.to_ascii_lowercase(), port, path: format!("/{path}") })
    }
}
