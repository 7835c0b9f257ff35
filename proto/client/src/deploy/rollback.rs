//! Works out how to undo the last deploy of a stack.
//!
//! A deploy labels each service that it changes with a number that grows from deploy to deploy.
//! The label outlasts scaling, restarts and manual updates, so the history of a service shows which
//! revision preceded the deploy.

use cluster_compose::stack::{Stack, StackService};
use cluster_types::stack::deploy_number;
use cluster_types::{Revision, ServiceSpec, UpdateConfig, stack_of};

use crate::{Client, Exit, Failure, ServiceView};

/// The rollback of a stack's last deploy.
#[derive(Debug, Default)]
pub struct StackRollback {
    /// The earlier specs of the services that the deploy changed. Deploying them undoes the deploy.
    pub stack: Stack,
    /// The services that the deploy created, which have no earlier spec.
    pub created: Vec<String>,
    /// The services whose history no longer reaches back to before the deploy.
    pub expired: Vec<String>,
    /// Whether some service has already been rolled back from the deploy.
    pub has_undone: bool,
}

/// Returns the rollback, which is empty if the last deploy has already been undone.
pub async fn plan_rollback(client: &Client, name: &str) -> Result<StackRollback, Failure> {
    let mut services = client.all::<ServiceView>().await?;
    services.retain(|view| stack_of(&view.spec().labels) == Some(name));
    if services.is_empty() {
        return Err(Failure::new("E0401", format!("no stack has the name `{name}`"))
            .exit(Exit::NotFound)
            .fix("list stacks: cluster stack ls"));
    }
    let current = services.iter().filter_map(|view| deploy_number(view.spec())).max().unwrap_or_default();
    let mut histories = Vec::new();
    for view in &services {
        let mut history = Vec::new();
        for revision in view.service.history.iter().filter(|revision| revision.spec_version.0 > current) {
            history.push((revision, spec_of(client, view, revision).await?));
        }
        histories.push(history);
    }
    // A deploy that was rolled back appears only in the history. It is still the last one.
    let Some(last) = histories.iter().flatten().filter_map(|(_, spec)| deploy_number(spec)).max() else {
        let failure = Failure::new("E0420", format!("the last deploy of {name} is not recorded, because another client made it"));
        return Err(failure.fix("roll each service back: cluster service rollback SERVICE").note("Nothing was changed."));
    };
    let mut rollback = StackRollback { stack: Stack { name: name.to_owned(), ..Stack::default() }, ..StackRollback::default() };
    for (view, history) in services.iter().zip(&histories) {
        let Some((first, deployed)) = history.iter().find(|(_, spec)| deploy_number(spec) == Some(last)) else { continue };
        match view.service.history.iter().rfind(|revision| revision.number < first.number && !view.service.is_unpromoted(revision)) {
            _ if deploy_number(view.spec()) != Some(last) => rollback.has_undone = true,
            Some(before) => {
                let mut spec = spec_of(client, view, before).await?;
                // The earlier version has proved itself, and no replica may stay on the one that is undone.
                spec.update = spec.update.with_canaries_of(UpdateConfig::default());
                let keeps_scale = first.scaled.is_some() || deployed.mode == spec.mode;
                rollback.stack.services.push(StackService { key: spec.name.clone(), spec, keeps_scale, ..StackService::default() });
            }
            None if first.number == 1 => rollback.created.push(view.name().to_owned()),
            None => rollback.expired.push(view.name().to_owned()),
        }
    }
    Ok(rollback)
}

async fn spec_of(client: &Client, view: &ServiceView, revision: &Revision) -> Result<ServiceSpec, Failure> {
    let found = client.one::<ServiceView>(&format!("{}@{}", view.service.id, revision.spec_version.0)).await?;
    Ok(ServiceSpec::clone(found.spec()))
}
