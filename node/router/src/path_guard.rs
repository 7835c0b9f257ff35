//! Decides in which form a request's path is forwarded. The normalized path selects the route, but
//! the replica may interpret the path differently. No such interpretation may lead to a path that
//! another route protects.

use std::sync::Arc;

use crate::error_response::ErrorResponse;
use crate::head::{RequestHead, path};
use crate::middleware::CompiledMiddleware;
use crate::table::{RouteEntry, RoutingTable};

/// Keeps the raw target of `head` if its route asks for that and it is safe, and otherwise drops it
/// in favor of the normalized one. Fails if neither form is safe.
pub(crate) fn check(table: &RoutingTable, entry: &RouteEntry, head: &mut RequestHead) -> Result<(), ErrorResponse> {
    let guard = PathGuard { table, entry, head };
    if head.with_lenient_path()?.is_some_and(|lenient| guard.is_protected(&lenient)) {
        return Err(ErrorResponse::bad_request("ambiguous request path: a server could interpret it as the path of another route"));
    }
    if entry.way.route.raw_path && head.raw_target.as_ref().is_some_and(|raw| guard.may_forward(raw.path())) {
        Ok(())
    } else {
        use_normalized(head)
    }
}

/// Drops the raw target. Fails if it has a `..` segment, because servers resolve those in different
/// ways, so there is no single normalized form.
pub(crate) fn use_normalized(head: &mut RequestHead) -> Result<(), ErrorResponse> {
    head.raw_target = None;
    if head.has_parent_segment { Err(ErrorResponse::bad_request(path::INVALID_PATH)) } else { Ok(()) }
}

struct PathGuard<'a> {
    table: &'a RoutingTable,
    entry: &'a RouteEntry,
    head: &'a RequestHead,
}

impl PathGuard<'_> {
    fn may_forward(&self, raw: &str) -> bool {
        if self.head.has_parent_segment {
            return self.is_path_irrelevant();
        }
        let is_safe = |path: &String| self.head.with_literal_path(path).is_some_and(|other| !self.is_protected(&other));
        path::partly_normalized(raw).iter().all(is_safe) && path::without_authority(raw).is_none_or(|rest| self.may_reach(rest))
    }

    /// Returns whether the request would be treated the same with any path.
    fn is_path_irrelevant(&self) -> bool {
        let mut others = self.table.routes_of_host(self.head);
        !self.entry.way.tests_path
            && !self.entry.way.steps.iter().any(CompiledMiddleware::uses_path)
            && !others.any(|other| other.way.tests_path && !other.way.steps.is_empty())
    }

    /// Returns whether the client could also have reached the service by requesting `path`, which
    /// is unrelated to the path that the route and its middleware see.
    fn may_reach(&self, path: &str) -> bool {
        let is_exposed = |other: &RequestHead| {
            let is_same_service = |found: &RouteEntry| Arc::ptr_eq(&found.service, &self.entry.service);
            !self.is_protected(other) && (!self.entry.way.tests_path || self.table.find(other.scheme, other).is_some_and(is_same_service))
        };
        let has_forward_auth = self.entry.way.steps.iter().any(|step| matches!(step, CompiledMiddleware::ForwardAuth(..)));
        let Ok(other) = self.head.with_path(path) else { return false };
        !has_forward_auth && is_exposed(&other) && other.with_lenient_path().is_ok_and(|lenient| lenient.as_ref().is_none_or(is_exposed))
    }

    /// Returns whether `other` belongs to another route that has middleware, or is excluded by the
    /// rule of this route.
    fn is_protected(&self, other: &RequestHead) -> bool {
        match self.table.find(other.scheme, other) {
            Some(found) if Arc::ptr_eq(&found.way, &self.entry.way) => false,
            found => {
                found.is_some_and(|found| !found.way.steps.is_empty())
                    || self.entry.way.route.rule.as_ref().is_some_and(|rule| rule.contains('!'))
            }
        }
    }
}
