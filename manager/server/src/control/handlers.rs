//! The macros that turn a function into the handler of a gRPC method.

/// `read!` and `change!` implement a gRPC method by calling `$function`. Every write is recorded in
/// the audit log together with its caller.
macro_rules! read {
    ($self:ident, $function:path, $request:ident) => {
        Ok(response_with_freshness($function(&$self.core, $request.into_inner()).await.map_err(Status::from)?))
    };
}
macro_rules! change {
    ($self:ident, $function:path, $request:ident, $method:literal) => {
        audited!($self, $request, $method, key, _by, $function(&$self.core, key, $request.into_inner()))
    };
}
/// Like `change!`, but also passes the caller to `$function`.
macro_rules! change_by {
    ($self:ident, $function:path, $request:ident, $method:literal) => {
        audited!($self, $request, $method, key, by, $function(&$self.core, key, &by, $request.into_inner()))
    };
}
macro_rules! audited {
    ($self:ident, $request:ident, $method:literal, $key:ident, $by:ident, $work:expr) => {{
        let ($key, $by) = (IdempotencyKey::of($method, &$request), Requester::of(&$self.core, &$request)?);
        let caller = $by.to_string();
        let outcome = crate::authors::acting_as($by.name(), $work).await;
        let error = outcome.as_ref().err().map(tracing::field::display);
        tracing::info!(target: "audit", method = $method, caller, request = %$key.request(), error, "control");
        Ok(Response::new(outcome.map_err(Status::from)?))
    }};
}
