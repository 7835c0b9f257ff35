//! Models the manager's stack API. Deployments use the real planner, run one at a time, and are
//! applied in a single entry.

use std::sync::Arc;

use cluster_decide::planning::release::{self, NewRelease, PlannedRelease, Refusal, promotion, rollback, variables};
use cluster_decide::planning::stack::{self, StackService, StackSpec as DesiredStack};
use cluster_decide::planning::temporary_stack::{self, PreviewOptions};
use cluster_decide::queries::releases::preview;
use cluster_state::View;
use cluster_types::{Change, Entry, EntryMode, Timestamp};

use super::versioned_file;
use crate::client::{Operation, Origin, Reply, Request};
use crate::context::Context;
use crate::event::Event;
use crate::leader::{WaiterKind, send_reply};
use crate::manager::Manager;

/// The delay before retrying a deployment that is waiting for another one.
const RETRY_DELAY_MS: u64 = 20;

impl Manager {
    /// Queues a deployment. It is planned once no other is in progress and all earlier proposals
    /// have been applied.
    pub(super) fn queue_deploy(&mut self, origin: Origin, request: &Arc<Request>, context: &mut Context) {
        let Some(leader) = &self.leader else { return };
        let request = Arc::clone(request);
        if leader.deploys.is_some_and(|index| leader.waiters.contains_key(&index)) {
            let Origin { client, attempt } = origin;
            return context.after(RETRY_DELAY_MS, Event::Request { manager: self.id, client, attempt, request });
        }
        let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Each, changes: Vec::new() };
        let index = self.propose(entry, context);
        match index {
            Some(index) => self.wait_for(index, WaiterKind::QueuedDeploy(origin, request), context),
            None => send_reply(origin, Reply::NotLeading(None), context),
        }
        self.note_deploy(index);
    }

    /// Plans and proposes a queued deployment.
    pub(in crate::leader) fn deploy(&mut self, origin: Origin, request: &Request, context: &mut Context) {
        match changes(&self.state.view(), request, self.now(context)) {
            Err(reason) => send_reply(origin, Reply::Refused(reason), context),
            Ok(changes) => {
                if let Operation::Deploy(desired) | Operation::DeployPreview(desired, _) = &request.desired {
                    context.watch.deploys(request.key, desired);
                }
                let index = self.submit(origin, request.key, changes, context);
                self.note_deploy(index);
            }
        }
    }

    fn note_deploy(&mut self, index: Option<u64>) {
        if let Some(leader) = &mut self.leader {
            leader.deploys = index;
        }
    }
}

/// Plans a release, and adds its record.
fn changes(view: &View, request: &Request, now: Timestamp) -> Result<Vec<Change>, String> {
    let (author, seed) = (super::author(), request.key.bits());
    let (stack, mut planned) = match &request.desired {
        _ if view.request(request.key).is_some() => return Ok(Vec::new()),
        Operation::Deploy(desired) => (&desired.name, plan_deploy(view, desired, None, (now, seed))?),
        Operation::DeployPreview(desired, options) => (&desired.name, plan_deploy(view, desired, Some(options), (now, seed))?),
        Operation::RollBackStack(stack, wanted) => (stack, rollback::plan(view, stack, wanted, &author, seed).map_err(reason)?),
        Operation::Promote(stack, source) => {
            (stack, promotion::source(view, source, 0).and_then(|source| promotion::plan(view, stack, source, &author)).map_err(reason)?)
        }
        Operation::SetVariables(stack, change) => (stack, variables::plan(view, stack, change, &author, seed).map_err(reason)?),
        Operation::ClosePreview(name) => return Ok(temporary_stack::close(view, preview(view, name).ok_or("there is no such preview")?.0)),
        _ => return Err("it is no release".to_owned()),
    };
    release::record(view, stack, &mut planned.plan, &planned.release, &author, seed);
    Ok(planned.plan.changes)
}

fn reason(refusal: Refusal) -> String {
    refusal.what
}

fn plan_deploy(
    view: &View,
    desired: &DesiredStack,
    preview: Option<&PreviewOptions>,
    at: (Timestamp, u128),
) -> Result<PlannedRelease, String> {
    let service = |service: &StackService| Ok(StackService { spec: versioned_file::resolved(view, &service.spec)?, ..service.clone() });
    let services = desired.services.iter().map(service).collect::<Result<_, String>>()?;
    let (mut desired, author) = (DesiredStack { services, ..desired.clone() }, super::author());
    temporary_stack::check_name(view, &desired.name, preview).map_err(reason)?;
    preview.map(|options| desired.make_preview(options)).transpose().map_err(reason)?;
    desired.keep_networks(view);
    desired.name_volumes(view);
    if preview.is_some() {
        desired.mark_preview_volumes();
    }
    let plan = stack::plan(view, &desired, &author, at.1);
    let mut plan = plan.map_err(|problems| problems.first().map_or_else(String::new, ToString::to_string))?;
    preview.map(|options| temporary_stack::record(view, &desired.name, &mut plan, options, &author, at)).transpose().map_err(reason)?;
    let release = NewRelease { traits: release::of_deploy(view, &desired, [].into()), may_undo: true, ..NewRelease::default() };
    Ok(PlannedRelease { plan, release, ..PlannedRelease::default() })
}
