//! Carries the limits of the caller's access token through the handling of a request, so that no lookup and
//! no proposal can forget them. `forward` sets them. A task that a handler spawns does not inherit them.

use std::sync::Arc;

use cluster_api::{ApiError, Caller};
use cluster_decide::planning::release::Refusal;
use cluster_decide::planning::scope::Scope;
use cluster_decide::planning::temporary_stack;
use cluster_state::View;
use cluster_types::{Change, TokenLimits};

/// The limits of a caller, or `None` if it has none.
pub(crate) type Limits = Option<Arc<TokenLimits>>;

tokio::task_local! {
    static LIMITS: Limits;
}

/// Returns the limits of a caller. A token that has just been removed is limited to nothing.
pub(crate) fn limits_of(view: &View, caller: Caller) -> Limits {
    let record = view.named(caller.token?).and_then(|named| named.content.permit());
    record.map_or_else(|| Some(TokenLimits::default()), |record| record.limits.clone()).map(Arc::new)
}

/// Runs `work` for a caller with these limits.
pub(crate) fn within<F: Future>(limits: Limits, work: F) -> impl Future<Output = F::Output> {
    LIMITS.scope(limits, work)
}

/// Returns the limits of the current request.
pub(crate) fn limits() -> Limits {
    LIMITS.try_with(Clone::clone).unwrap_or_default()
}

/// Returns the scope of the current request.
pub(crate) fn of(view: &View) -> Scope<'_> {
    Scope::new(view, limits())
}

/// Fails unless a stack is within the scope of the current request.
pub(crate) fn check_stack(view: &View, stack: &str) -> Result<(), ApiError> {
    if of(view).has_stack(stack) { Ok(()) } else { Err(denied(&format!("{stack:.70} is not one of its stacks"))) }
}

/// Fails unless all changes are within the scope of the current request, and keep the previews isolated.
pub(crate) fn check_changes(view: &View, changes: &[Change]) -> Result<(), ApiError> {
    let own = of(view);
    own.check_changes(changes).map_err(|reason| denied(&reason))?;
    own.check_previews_only(changes).map_err(refused)?;
    temporary_stack::check_changes(view, changes).map_err(|refusal| ApiError::precondition(refusal.what).hint(refusal.hint))
}

/// Like [`denied`], for a refusal with its own advice.
pub(crate) fn refused(refusal: Refusal) -> ApiError {
    denied(&refusal.what).hint(refusal.hint)
}

/// Returns the error for a request that exceeds the limits of its token.
pub(crate) fn denied(reason: &str) -> ApiError {
    let stacks = limits().map(|limits| format!(" to {}", limits.stacks.join(", "))).unwrap_or_default();
    ApiError::denied(format!("this token is limited{stacks}, and {reason}"))
        .hint("use only what belongs to those stacks, or ask an operator to make the change")
}
