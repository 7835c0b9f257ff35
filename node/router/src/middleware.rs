//! Compiled middleware, which processes a request before it is forwarded and the response
//! afterwards.

mod basic_auth;
mod gzip;

use cluster_types::Scheme;
use cluster_types::route::{CLOSED_MIDDLEWARE, COOKIE_PREFIX, Middleware, ServiceUrl};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use ipnet::IpNet;
use regex::Regex;

use self::basic_auth::BasicAuthUsers;
pub(crate) use self::gzip::GzipCompressor;
use crate::error_response::ErrorResponse;
use crate::head::{self, RequestHead, header_value};
use crate::request::RequestContext;
use crate::response_body::ResponseBody;

/// The compiled form of a [`Middleware`].
pub(crate) enum CompiledMiddleware {
    ToHttps {
        is_permanent: bool,
    },
    Redirect {
        pattern: Regex,
        to: String,
        is_permanent: bool,
    },
    Rewrite(Regex, String),
    Strip(Vec<String>),
    Prefix(String),
    BasicAuth(BasicAuthUsers),
    /// The headers go to the service, and the cookies to the client.
    ForwardAuth(ServiceUrl, Vec<HeaderName>, Vec<String>),
    Addresses {
        list: Vec<IpNet>,
        get_in: bool,
    },
    RequestHeader(HeaderName, HeaderValue),
    ResponseHeader(HeaderName, HeaderValue),
    MaxBody(u64),
    Compress,
    ErrorPage(ServiceUrl, Vec<(u16, u16)>),
    /// A middleware that could not be resolved. It rejects all requests, because it may have been
    /// an access check.
    Unresolved,
    /// Rejects all requests of a route whose Traefik labels cannot be applied.
    Closed,
}

impl CompiledMiddleware {
    pub(crate) fn compile(middleware: &Middleware) -> Option<Self> {
        Some(match middleware.clone() {
            Middleware::ToHttps { is_permanent } => Self::ToHttps { is_permanent },
            Middleware::Redirect { pattern, to, is_permanent } => Self::Redirect { pattern: pattern.parse().ok()?, to, is_permanent },
            Middleware::Rewrite(pattern, to) => Self::Rewrite(pattern.parse().ok()?, to),
            Middleware::Strip(paths) => Self::Strip(paths),
            Middleware::Prefix(path) => Self::Prefix(path),
            Middleware::BasicAuth(lines) => Self::BasicAuth(BasicAuthUsers::of(&lines)),
            Middleware::ForwardAuth(target, names) => {
                let headers = names.iter().filter(|name| !name.starts_with(COOKIE_PREFIX)).map(|name| name.parse().ok());
                let cookies = names.iter().filter_map(|name| name.strip_prefix(COOKIE_PREFIX)).map(str::to_owned);
                Self::ForwardAuth(target, headers.collect::<Option<_>>()?, cookies.collect())
            }
            Middleware::Allow(list) => Self::Addresses { list, get_in: true },
            Middleware::Deny(list) => Self::Addresses { list, get_in: false },
            Middleware::RequestHeader(name, text) => Self::RequestHeader(name.parse().ok()?, text.parse().ok()?),
            Middleware::ResponseHeader(name, text) => Self::ResponseHeader(name.parse().ok()?, text.parse().ok()?),
            Middleware::MaxBody(bytes) => Self::MaxBody(bytes),
            Middleware::Compress => Self::Compress,
            Middleware::ErrorPage(target, statuses) => Self::ErrorPage(target, statuses),
            Middleware::Use(name) if name == CLOSED_MIDDLEWARE => Self::Closed,
            Middleware::Use(_) => Self::Unresolved,
        })
    }

    /// Returns whether the middleware changes the path or makes a decision based on it.
    pub(crate) fn uses_path(&self) -> bool {
        matches!(self, Self::Redirect { .. } | Self::Rewrite(..) | Self::Strip(_) | Self::Prefix(_) | Self::ForwardAuth(..))
    }

    /// Processes a request. Returns a response if the request must not be forwarded.
    pub(crate) async fn on_request(&self, visit: &mut RequestContext<'_>) -> Result<Option<Response<ResponseBody>>, ErrorResponse> {
        let (follows_traefik, head) = (visit.follows_traefik(), &mut visit.head);
        match self {
            Self::ToHttps { is_permanent } => {
                return Ok((head.scheme == Scheme::Http).then(|| redirect(head, &head.url(Scheme::Https), *is_permanent)));
            }
            Self::Redirect { pattern, to, is_permanent } => {
                return Ok(redirect_target(head, pattern, to).map(|other| redirect(head, &other, *is_permanent)));
            }
            Self::Rewrite(pattern, to) => rewrite(head, pattern, to, follows_traefik)?,
            Self::Strip(prefixes) => strip(head, prefixes)?,
            Self::Prefix(prefix) => head.edit_path(|path| Some(format!("{}{path}", prefix.trim_end_matches('/'))))?,
            Self::BasicAuth(users) => users.authenticate(&head.parts.headers).await.ok_or(ErrorResponse::UNAUTHORIZED)?,
            Self::ForwardAuth(target, names, cookies) => return forward_auth(visit, target, names, cookies).await,
            Self::Addresses { list, get_in }
                if head.client == head::UNKNOWN_CLIENT || list.iter().any(|range| range.contains(&head.client)) != *get_in =>
            {
                return Err(ErrorResponse::FORBIDDEN);
            }
            Self::RequestHeader(name, text) => set_header(&mut head.parts.headers, name, text),
            Self::MaxBody(bytes) => visit.upload.limit(*bytes)?,
            Self::Unresolved => return Err(ErrorResponse::MISSING_DEPENDENCY),
            Self::Closed => return Err(ErrorResponse::CLOSED),
            Self::Addresses { .. } | Self::ResponseHeader(..) | Self::Compress | Self::ErrorPage(..) => {}
        }
        Ok(None)
    }

    pub(crate) async fn on_response(&self, visit: &RequestContext<'_>, response: &mut Response<ResponseBody>) {
        let status = response.status();
        match self {
            Self::ResponseHeader(name, text) => set_header(response.headers_mut(), name, text),
            Self::Compress => GzipCompressor::apply(&visit.head, response),
            Self::ErrorPage(target, statuses) if statuses.iter().any(|(from, to)| (*from..=*to).contains(&status.as_u16())) => {
                let page = visit.send_subrequest(target, &target.path.replace("{status}", status.as_str())).await;
                if let Some(page) = page.ok().filter(|page| page.status().is_success() || page.status() == status) {
                    replace_body(response, page);
                }
            }
            _ => {}
        }
    }
}

/// Returns the URL to redirect to. The normalized URL decides whether to redirect, and the raw URL
/// provides the replacement if it matches too.
fn redirect_target(head: &RequestHead, pattern: &Regex, to: &str) -> Option<String> {
    let replaced = |url: String| Some(pattern.replace(&url, to).into_owned()).filter(|other| *other != url);
    let normalized = replaced(head.normalized_url())?;
    Some(replaced(head.url(head.scheme)).unwrap_or(normalized))
}

/// Rewrites the path. Like Traefik, a route from labels tells the service what was replaced.
fn rewrite(head: &mut RequestHead, pattern: &Regex, to: &str, follows_traefik: bool) -> Result<(), ErrorResponse> {
    if let Some(found) = pattern.find(head.parts.uri.path()).filter(|_| follows_traefik) {
        // This is the form to which `stripprefixregex` is converted.
        let (name, value) = if to == "/" && pattern.as_str().ends_with(")/?") {
            ("x-forwarded-prefix", header_value(found.as_str().trim_end_matches('/')))
        } else {
            ("x-replaced-path", header_value(head.parts.uri.path()))
        };
        head.parts.headers.insert(name, value);
    }
    head.edit_path(|path| Some(pattern.replace_all(path, to).into_owned()))
}

/// Removes the first matching prefix. Only whole segments are stripped. Otherwise `/apiadmin` would
/// bypass a route for `/api/admin`.
fn strip(head: &mut RequestHead, prefixes: &[String]) -> Result<(), ErrorResponse> {
    let rest = |prefix: &str, path: &str| {
        path.strip_prefix(prefix).filter(|rest| prefix.ends_with('/') || rest.is_empty() || rest.starts_with('/')).map(ToOwned::to_owned)
    };
    if let Some(prefix) = prefixes.iter().find(|prefix| rest(prefix, head.parts.uri.path()).is_some()) {
        head.edit_path(|path| rest(prefix, path))?;
        head.parts.headers.insert("x-forwarded-prefix", header_value(prefix));
    }
    Ok(())
}

/// Builds a redirect. Unsafe methods get 307 or 308, so that the client repeats the method and
/// body.
pub(crate) fn redirect(head: &RequestHead, to: &str, is_permanent: bool) -> Response<ResponseBody> {
    let mut response = Response::default();
    *response.status_mut() = match (is_permanent, head.parts.method.is_safe()) {
        (true, true) => StatusCode::MOVED_PERMANENTLY,
        (true, false) => StatusCode::PERMANENT_REDIRECT,
        (false, true) => StatusCode::FOUND,
        (false, false) => StatusCode::TEMPORARY_REDIRECT,
    };
    response.headers_mut().insert(header::LOCATION, header_value(to));
    response
}

fn set_header(headers: &mut HeaderMap, name: &HeaderName, text: &HeaderValue) {
    head::remove(headers, name);
    if !text.is_empty() {
        headers.insert(name, text.clone());
    }
}

/// Asks the authentication service whether to allow the request. If it does, the headers listed in
/// `names` are copied from the service's response to the request, and any values that the client
/// sent for them are removed.
async fn forward_auth(
    visit: &mut RequestContext<'_>,
    target: &ServiceUrl,
    names: &[HeaderName],
    cookies: &[String],
) -> Result<Option<Response<ResponseBody>>, ErrorResponse> {
    let said = visit.send_subrequest(target, &target.path).await?;
    if !said.status().is_success() {
        return Ok(Some(said));
    }
    for name in names {
        head::remove(&mut visit.head.parts.headers, name);
        visit.head.parts.headers.extend(said.headers().get_all(name).iter().map(|text| (name.clone(), text.clone())));
    }
    let is_listed = |cookie: &&HeaderValue| cookies.iter().any(|name| name.as_bytes() == cookie_name(cookie));
    visit.renewed_cookies.extend(said.headers().get_all(header::SET_COOKIE).iter().filter(is_listed).cloned());
    // Read the response body in the background, because the connection cannot be reused until the
    // body has been read.
    cluster_async::spawn(tokio::time::timeout(std::time::Duration::from_secs(1), Limited::new(said.into_body(), 64 << 10).collect()));
    Ok(None)
}

fn cookie_name(cookie: &HeaderValue) -> &[u8] {
    cookie.as_bytes().split(|byte| *byte == b'=').next().unwrap_or_default().trim_ascii()
}

/// Adds `Set-Cookie` headers to a response, in place of its own with the same names.
pub(crate) fn set_cookies(headers: &mut HeaderMap, cookies: &[HeaderValue]) {
    if cookies.is_empty() {
        return;
    }
    let is_kept = |own: &&HeaderValue| cookies.iter().all(|cookie| cookie_name(cookie) != cookie_name(own));
    let all: Vec<HeaderValue> = headers.get_all(header::SET_COOKIE).iter().filter(is_kept).chain(cookies).cloned().collect();
    headers.remove(header::SET_COOKIE);
    all.into_iter().for_each(|cookie| _ = headers.append(header::SET_COOKIE, cookie));
}

/// Replaces the body of a response with an error page. The status and other headers, such as
/// `WWW-Authenticate`, are kept.
fn replace_body(response: &mut Response<ResponseBody>, page: Response<ResponseBody>) {
    for name in [header::CONTENT_TYPE, header::CONTENT_LENGTH, header::CONTENT_ENCODING, header::ETAG] {
        set_header(response.headers_mut(), &name, page.headers().get(&name).unwrap_or(&header_value("")));
    }
    *response.body_mut() = page.into_body();
}
