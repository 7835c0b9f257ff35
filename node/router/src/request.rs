//! Handles one request from its headers to the start of its response. The request passes through
//! its route's middleware to a replica, and the response passes back through the same middleware in
//! reverse order.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_types::Scheme;
use cluster_types::certificate::{CHALLENGE_PATH, SELF_CHECK_TOKEN};
use cluster_types::route::ServiceUrl;
use http::{HeaderValue, Request, Response, StatusCode, header};
use hyper::upgrade::OnUpgrade;

use crate::error_response::ErrorResponse;
use crate::forward::Forwarder;
use crate::head::{RequestHead, has_token, header_value};
use crate::incoming_body::ClientBody;
use crate::listener::Peer;
use crate::middleware::{redirect, set_cookies};
use crate::path_guard;
use crate::pool::Logins;
use crate::response_body::ResponseBody;
use crate::router::Router;
use crate::service::ReplicaPreference;
use crate::stats::{Attempts, RequestRecorder};
use crate::table::{RouteEntry, RoutingTable};
use crate::tunnel;
use crate::upload::Upload;

/// The cookie that keeps a client on the same side of a canary split.
const CANARY_COOKIE: &str = "cluster-canary";
/// The most routes of one service and host name that keep a client on the same replica.
const MAX_STICKY_COOKIES: usize = 16;

/// A request with its matched route.
pub(crate) struct RequestContext<'a> {
    router: &'a Router,
    logins: &'a Logins,
    entry: RouteEntry,
    pub(crate) head: RequestHead,
    pub(crate) upload: Upload,
    /// The `Set-Cookie` values from authentication services that go to the client.
    pub(crate) renewed_cookies: Vec<HeaderValue>,
}

/// Handles a client's request and returns the response.
pub(crate) async fn handle(router: &Router, peer: &Peer, mut request: Request<ClientBody>) -> Response<ResponseBody> {
    let client = request.extensions_mut().remove::<OnUpgrade>();
    let mut visit = match RequestContext::begin(router, peer, request) {
        Ok(visit) => visit,
        Err(own) => return *own,
    };
    let mut note = RequestRecorder::begin(&visit.entry, &visit.head);
    let mut response = match visit.entry.way.steps.as_slice() {
        [] => visit.forward(note.forward(&visit.entry, &visit.head)).await,
        _ => Box::pin(visit.run_middleware(&mut note)).await,
    };
    let client = client.filter(|_| visit.head.upgrades());
    // A tunnel is opened only for a 101 response to an upgrade request.
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        if let Some((client, (replica, open))) = client.zip(response.body_mut().take_upgraded()) {
            note.record_response(response.status().as_u16());
            let is_websocket = has_token(response.headers(), &header::UPGRADE, "websocket");
            cluster_async::spawn(tunnel::run(client, replica, is_websocket, open, note));
            return response;
        }
        response = ErrorResponse::NO_UPSTREAM_RESPONSE.response();
    } else if client.is_some() {
        response.headers_mut().insert(header::CONNECTION, header_value("close"));
    }
    // gRPC always responds with HTTP status 200, so we check `grpc-status` and count server errors
    // as 500.
    let has_failed = visit.head.is_grpc()
        && response.headers().get("grpc-status").is_some_and(|it| ["2", "13", "14", "15"].iter().any(|code| it == code));
    let status = if has_failed { 500 } else { response.status().as_u16() };
    match hyper::body::Body::size_hint(response.body()).exact() {
        Some(_) => note.record_head(status),
        None => note.record_response(status),
    }
    response.body_mut().note = Some(note);
    response
}

impl<'a> RequestContext<'a> {
    /// Validates and routes a request. Returns a response as the error if the router answers the
    /// request itself.
    fn begin(router: &'a Router, peer: &'a Peer, request: Request<ClientBody>) -> Result<Self, Box<Response<ResponseBody>>> {
        let ((parts, body), table) = (request.into_parts(), router.table.load());
        let mut head = RequestHead::parse(parts, peer, &table.all.routing).map_err(ErrorResponse::response)?;
        if let Some(proof) = acme_challenge_response(&table, &head) {
            return Err(ResponseBody::text(StatusCode::OK, proof).into());
        }
        let found = table.find(head.scheme, &head);
        let is_named = |entry: &RouteEntry| entry.way.route.host == head.host;
        // A wildcard HTTP route does not match requests for a host that has an HTTPS route.
        if head.scheme == Scheme::Http
            && !found.is_some_and(is_named)
            && let Some(secure) = table.find(Scheme::Https, &head).filter(|it| found.is_none() || is_named(it))
        {
            if !secure.way.route.raw_path {
                path_guard::use_normalized(&mut head).map_err(ErrorResponse::response)?;
            }
            let is_served = router.certificates.find(&head.host).is_some();
            return Err(
                if is_served { redirect(&head, &head.url(Scheme::Https), true) } else { ErrorResponse::NO_CERTIFICATE.response() }.into()
            );
        }
        let Some(entry) = found.cloned() else {
            return Err(path_guard::use_normalized(&mut head).err().unwrap_or(ErrorResponse::NO_ROUTE).response().into());
        };
        if let Some(page) = entry.page.as_ref().filter(|page| page.is_on_for(head.client)) {
            return Err(page.response(StatusCode::SERVICE_UNAVAILABLE).into());
        }
        path_guard::check(&table, &entry, &mut head).map_err(ErrorResponse::response)?;
        if entry.way.route.label.is_some() {
            head.add_traefik_headers(&router.hostname);
        }
        Ok(Self {
            router,
            logins: &peer.logins,
            entry,
            upload: Upload::new(body, &router.limits, &head),
            head,
            renewed_cookies: Vec::new(),
        })
    }

    /// Returns whether the route was converted from Traefik labels.
    pub(crate) fn follows_traefik(&self) -> bool {
        self.entry.way.route.label.is_some()
    }

    async fn run_middleware(&mut self, note: &mut RequestRecorder) -> Response<ResponseBody> {
        let way = Arc::clone(&self.entry.way);
        let mut passed = 0;
        let mut response = loop {
            let Some(step) = way.steps.get(passed) else { break self.forward(note.forward(&self.entry, &self.head)).await };
            match step.on_request(self).await {
                Ok(None) => passed += 1,
                Ok(Some(response)) => break response,
                Err(refusal) => break self.error_response(refusal),
            }
        };
        set_cookies(response.headers_mut(), &self.renewed_cookies);
        for step in way.steps[..passed].iter().rev() {
            step.on_response(self, &mut response).await;
        }
        response
    }

    async fn forward(&self, tries: &mut Attempts) -> Response<ResponseBody> {
        let Self { router, logins, entry, head, upload, renewed_cookies: _ } = self;
        let (route, canary) = (&entry.way.route, entry.service.routes.canary);
        let sticky = route.sticky.as_ref().and_then(|name| head.cookie(name));
        let drawn = canary.and_then(|_| head.cookie(CANARY_COOKIE)?.parse().ok());
        let lot = canary.map(|_| drawn.unwrap_or_else(|| rand::random_range(0..1_000)));
        let pass = Forwarder {
            router,
            entry,
            port: route.port,
            head,
            upload,
            logins,
            desired: ReplicaPreference { sticky, lot, tried: Vec::new() },
            tries,
        };
        let mut response = pass.forward().await.unwrap_or_else(|error| self.error_response(error));
        let replica = tries.last.as_ref().filter(|_| tries.side.is_none());
        let moved = route.sticky.as_ref().zip(replica).filter(|(_, replica)| sticky != Some(&replica.mark));
        let cookies = moved.into_iter().flat_map(|(name, replica)| {
            // One cookie with the path `/` would replace that of another service with the same host name.
            let related = entry.service.routes.list.iter().filter(|other| (&other.host, &other.sticky) == (&route.host, &route.sticky));
            let paths = BTreeSet::from_iter(related.take(MAX_STICKY_COOKIES).chain([route]).map(|other| &other.path));
            paths.into_iter().map(move |path| format!("{name}={}; Path={path}", replica.mark))
        });
        for cookie in cookies.chain(lot.filter(|_| drawn.is_none()).map(|lot| format!("{CANARY_COOKIE}={lot}; Path=/"))) {
            let secure = if head.scheme == Scheme::Https { "; Secure" } else { "" };
            response.headers_mut().append(header::SET_COOKIE, header_value(&format!("{cookie}; HttpOnly; SameSite=Lax{secure}")));
        }
        response
    }

    /// Returns the response for an error, or the route's maintenance page if the error is an outage.
    fn error_response(&self, error: ErrorResponse) -> Response<ResponseBody> {
        match self.entry.page.as_ref().zip(error.outage_status()) {
            Some((page, status)) => page.response(status),
            None => error.response(),
        }
    }

    /// Sends a subrequest for this client to another service. That service's middleware is skipped,
    /// because it applies only to external requests.
    pub(crate) async fn send_subrequest(&self, target: &ServiceUrl, path: &str) -> Result<Response<ResponseBody>, ErrorResponse> {
        let entry = &self.router.table.load().target(&self.entry.service, target).ok_or(ErrorResponse::MISSING_DEPENDENCY)?;
        let (head, port) = (&self.head.subrequest(&target.host, path)?, target.port.unwrap_or(entry.way.route.port));
        let mut note = RequestRecorder::begin(entry, head);
        let result = Forwarder {
            router: self.router,
            entry,
            port,
            head,
            upload: &Upload::default(),
            logins: self.logins,
            desired: ReplicaPreference::default(),
            tries: note.forward(entry, head),
        }
        .forward()
        .await;
        note.record_response(result.as_ref().map_or(StatusCode::BAD_GATEWAY, Response::status).as_u16());
        result.map_err(|error| if error == ErrorResponse::NO_REPLICAS { ErrorResponse::MISSING_DEPENDENCY } else { error })
    }
}

/// Returns the response to an HTTP-01 challenge from an ACME server, or to the self-check that the
/// leader runs before such a challenge. Returns `None` for other tokens, so that they are forwarded
/// to the service, which may order its own certificates.
fn acme_challenge_response(table: &RoutingTable, head: &RequestHead) -> Option<String> {
    match head.parts.uri.path().strip_prefix(CHALLENGE_PATH)? {
        SELF_CHECK_TOKEN => table.node.map(|node| node.to_string()),
        token => table.all.challenges.get(&head.host).filter(|answer| answer.split('.').next() == Some(token)).cloned(),
    }
}
