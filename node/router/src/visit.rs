//! Handles one request from its headers to the start of its response. The request passes through
//! its route's middleware to a replica, and the response passes back through it in reverse order.

use std::sync::Arc;

use cluster_types::Scheme;
use cluster_types::certificate::{CHALLENGE_PATH, OWN_TOKEN};
use cluster_types::route::Target;
use http::{Request, Response, StatusCode, header};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;

use crate::answer::Answer;
use crate::book::{Note, Tries};
use crate::door::Peer;
use crate::head::{Head, names, value};
use crate::pass::Pass;
use crate::refusal::Refusal;
use crate::router::Router;
use crate::service::Wish;
use crate::step::redirect;
use crate::table::{Entry, Table};
use crate::tunnel;
use crate::upload::Upload;

/// The cookie that keeps a client on the same side of a canary split.
const LOT: &str = "cluster-canary";

/// A request with its matched route.
pub(crate) struct Visit<'a> {
    router: &'a Router,
    entry: Entry,
    pub(crate) head: Head,
    pub(crate) upload: Upload,
}

/// Handles a client's request and returns the response.
pub(crate) async fn answer(router: &Router, peer: &Peer, mut request: Request<Incoming>) -> Response<Answer> {
    let client = request.extensions_mut().remove::<OnUpgrade>();
    let mut visit = match Visit::begin(router, peer, request) {
        Ok(visit) => visit,
        Err(own) => return *own,
    };
    let mut note = Note::begin(&visit.entry, &visit.head);
    let mut response = match visit.entry.way.steps.as_slice() {
        [] => visit.pass(note.tries()).await,
        _ => Box::pin(visit.walk(note.tries())).await,
    };
    let client = client.filter(|_| visit.head.upgrades());
    // A tunnel is opened only for a 101 response to an upgrade request.
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        if let Some((client, open)) = client.zip(response.body_mut().take_open()) {
            note.answered(response.status().as_u16());
            let is_websocket = names(response.headers(), &header::UPGRADE, "websocket");
            tokio::spawn(tunnel::join([client, hyper::upgrade::on(&mut response)], is_websocket, open, note));
            return response;
        }
        response = Refusal::NO_ANSWER.response();
    } else if client.is_some() {
        response.headers_mut().insert(header::CONNECTION, value("close"));
    }
    // gRPC always responds with 200, so its status codes for server errors are counted as 500.
    let has_failed = visit.head.is_grpc()
        && response.headers().get("grpc-status").is_some_and(|it| ["2", "13", "14", "15"].iter().any(|code| it == code));
    note.answered(if has_failed { 500 } else { response.status().as_u16() });
    response.body_mut().note = Some(note);
    response
}

impl<'a> Visit<'a> {
    /// Validates and routes a request. Returns a response as the error if the router answers the
    /// request itself.
    fn begin(router: &'a Router, peer: &Peer, request: Request<Incoming>) -> Result<Self, Box<Response<Answer>>> {
        let ((parts, body), table) = (request.into_parts(), router.table.load());
        let head = Head::read(parts, !body.is_end_stream(), peer, &table.all.routing).map_err(Refusal::response)?;
        if let Some(proof) = proof(&table, &head) {
            return Err(Answer::text(StatusCode::OK, proof).into());
        }
        let found = table.find(head.scheme, &head);
        let is_named = |entry: &Entry| entry.way.route.host == head.host;
        // A wildcard HTTP route does not match requests for a host that has an HTTPS route.
        if head.scheme == Scheme::Http
            && !found.is_some_and(is_named)
            && table.find(Scheme::Https, &head).is_some_and(|it| found.is_none() || is_named(it))
        {
            let is_served = router.certificates.find(&head.host).is_some();
            return Err(if is_served { redirect(&head, &head.url(Scheme::Https), true) } else { Refusal::UNCERTIFIED.response() }.into());
        }
        let entry = found.ok_or_else(|| Refusal::NO_ROUTE.response())?.clone();
        let is_barred = |loose: Head| match table.find(head.scheme, &loose) {
            Some(other) if Arc::ptr_eq(&other.way, &entry.way) => false,
            other => {
                other.is_some_and(|other| !other.way.steps.is_empty())
                    || entry.way.route.rule.as_ref().is_some_and(|rule| rule.contains('!'))
            }
        };
        if head.loosely().map_err(Refusal::response)?.is_some_and(is_barred) {
            return Err(Refusal::unclear("ambiguous request path: a server could interpret it as the path of another route")
                .response()
                .into());
        }
        Ok(Self { router, entry, upload: Upload::new(body, &router.limits, &head), head })
    }

    async fn walk(&mut self, tries: &mut Tries) -> Response<Answer> {
        let way = Arc::clone(&self.entry.way);
        let mut passed = 0;
        let mut response = loop {
            let Some(step) = way.steps.get(passed) else { break self.pass(tries).await };
            match step.before(self).await {
                Ok(None) => passed += 1,
                Ok(Some(response)) => break response,
                Err(refusal) => break refusal.response(),
            }
        };
        for step in way.steps[..passed].iter().rev() {
            step.after(self, &mut response).await;
        }
        response
    }

    async fn pass(&self, tries: &mut Tries) -> Response<Answer> {
        let Self { router, entry, head, upload } = self;
        let (route, canary) = (&entry.way.route, entry.service.routes.canary);
        let sticky = route.sticky.as_ref().and_then(|name| head.cookie(name));
        let drawn = canary.and_then(|_| head.cookie(LOT)?.parse().ok());
        let lot = canary.map(|_| drawn.unwrap_or_else(|| rand::random_range(0..1_000)));
        let pass = Pass { router, entry, port: route.port, head, upload, wish: Wish { sticky, lot, tried: Vec::new() }, tries };
        let mut response = pass.answer().await.unwrap_or_else(Refusal::response);
        let moved = route.sticky.as_ref().zip(tries.last.as_ref()).filter(|(_, replica)| sticky != Some(&replica.mark));
        let cookies = [
            moved.map(|(name, replica)| format!("{name}={}; Path={}", replica.mark, route.path)),
            lot.filter(|_| drawn.is_none()).map(|lot| format!("{LOT}={lot}; Path=/")),
        ];
        for cookie in cookies.into_iter().flatten() {
            let secure = if head.scheme == Scheme::Https { "; Secure" } else { "" };
            response.headers_mut().append(header::SET_COOKIE, value(&format!("{cookie}; HttpOnly; SameSite=Lax{secure}")));
        }
        response
    }

    /// Sends a subrequest for this client to another service. That service's middleware is skipped,
    /// because it applies only to external requests.
    pub(crate) async fn ask(&self, target: &Target, path: &str) -> Result<Response<Answer>, Refusal> {
        let entry = &self.router.table.load().target(&self.entry.service, target).ok_or(Refusal::CLOSED)?;
        let (head, port) = (&self.head.aside(&target.host, path)?, target.port.unwrap_or(entry.way.route.port));
        Pass { router: self.router, entry, port, head, upload: &Upload::default(), wish: Wish::default(), tries: &mut Tries::default() }
            .answer()
            .await
    }
}

/// Returns the response to an HTTP-01 challenge from an ACME server, or to the leader's check that
/// precedes it. Other tokens are forwarded to the service, which may order its own certificates.
fn proof(table: &Table, head: &Head) -> Option<String> {
    match head.parts.uri.path().strip_prefix(CHALLENGE_PATH)? {
        OWN_TOKEN => table.node.map(|node| node.to_string()),
        token => table.all.challenges.get(&head.host).filter(|answer| answer.split('.').next() == Some(token)).cloned(),
    }
}
