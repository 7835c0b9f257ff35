//! Format 28 gives a first release to each stack that was last deployed before format 24, so that it can be rolled back.
//!
//! Those deploys labeled each service that they changed with a growing number. The history of a service therefore
//! shows which of its revisions preceded the last deploy.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::release::{ChangedService, Release, ReleaseResult, ReleaseState};
use cluster_types::stack::deploy_number;
use cluster_types::{IdStream, Meta, Named, NamedContent, Service, stack_of};

use crate::State;
use crate::table::Stamp;

pub(super) fn add(state: &mut State, stamp: Stamp) {
    let view = state.view();
    let mut stacks: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
    for service in view.services() {
        if let Some(stack) = stack_of(&service.spec.labels).filter(|stack| view.releases_of(stack).next().is_none()) {
            stacks.entry(stack).or_default().push(service);
        }
    }
    for (stack, services) in stacks {
        // Docker's client leaves no number, and its stacks have no releases.
        let newest =
            services.iter().filter_map(|service| Some((deploy_number(&service.spec)?, *service))).max_by_key(|(deploy, _)| *deploy);
        let Some((deploy, deployed)) = newest else { continue };
        let mut release = Release {
            stack: stack.to_owned(),
            number: 1,
            services: services.iter().map(|service| (service.spec.name.clone(), Arc::clone(&service.spec))).collect(),
            changed: services.iter().filter_map(|service| Some((service.spec.name.clone(), change_by(state, service, deploy)?))).collect(),
            result: ReleaseResult { state: ReleaseState::Succeeded, ..ReleaseResult::default() },
            decided: stamp.index,
            ..Release::default()
        };
        release.networks = state.networks_of(&release, None);
        let named = Named {
            meta: Meta { version: stamp.index, created: deployed.meta.updated, updated: deployed.meta.updated },
            id: IdStream::new(28, deployed.id.bits()).next_id(),
            name: Release::object_name(stack, 1),
            labels: BTreeMap::new(),
            author: deployed.author.clone(),
            content: NamedContent::Release(Box::new(release)),
        };
        state.named.restore(Arc::new(named));
    }
}

/// Returns what a deploy has changed in a service. A service that it created, or whose earlier revision is no longer
/// known, counts as unchanged, so that a rollback leaves it alone.
fn change_by(state: &State, service: &Service, deploy: u64) -> Option<ChangedService> {
    let spec_of = |version| state.revisions.get(service.id, version);
    let first = service.history.iter().position(|it| spec_of(it.spec_version).is_some_and(|spec| deploy_number(spec) == Some(deploy)))?;
    let before = service.history[..first].iter().rfind(|revision| !service.is_unpromoted(revision))?;
    Some(ChangedService { before: Some(Arc::clone(spec_of(before.spec_version)?)), since: service.history[first].spec_version })
}
