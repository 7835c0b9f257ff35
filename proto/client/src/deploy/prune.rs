//! Ensures that the networks, secrets and configs that are no longer part of a stack are removed.
//!
//! The managers prune these objects themselves. A client that waits for the deploy, or that removes a stack, reports each
//! removal, and so waits for it.

use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::code;
use cluster_compose::stack::Stack;
use cluster_types::{FileKind, stack_of};
use tokio::time::Instant;

use super::{DeployEvent, DeployObserver};
use crate::{Client, Config, Exit, Failure, NetworkView, Secret, VersionedFileResource, VersionedFileView, call_with_timeout, request_id};

/// How long to wait for the tasks that use an object to stop, so that it can be removed. The
/// default stop grace period is ten seconds.
const IN_USE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long such a wait may last before the user is told its reason.
const QUIET_WAIT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// An object that has the stack's label but is no longer in the stack.
#[derive(Debug)]
pub(super) struct Leftover {
    /// The kind of file, or `None` for a network.
    kind: Option<FileKind>,
    id: String,
    name: String,
    /// The services that use it.
    users: Vec<String>,
}

/// Lists the objects that have the stack's label but are no longer in the stack.
pub(super) async fn leftovers(client: &Client, stack: &Stack) -> Result<Vec<Leftover>, Failure> {
    let mut found = Vec::new();
    for NetworkView { network, services, .. } in client.all::<NetworkView>().await? {
        if stack_of(&network.spec.labels) == Some(&stack.name) && stack.networks.iter().all(|listed| listed.name != network.spec.name) {
            found.push(Leftover { kind: None, id: network.id.to_string(), name: network.spec.name, users: services });
        }
    }
    found.extend(leftover_files::<Secret>(client, stack).await?);
    found.extend(leftover_files::<Config>(client, stack).await?);
    Ok(found)
}

async fn leftover_files<K: VersionedFileResource>(client: &Client, stack: &Stack) -> Result<Vec<Leftover>, Failure> {
    let mut views = client.all::<VersionedFileView<K>>().await?;
    let is_listed = |name: &str| stack.values.iter().any(|file| file.kind == K::KIND && file.name == name);
    views.retain(|view| stack_of(&view.named.labels) == Some(&stack.name) && !is_listed(&view.named.name));
    let leftover = |view: VersionedFileView<K>| {
        let users = view.users.iter().map(|(service, _)| service.clone()).collect();
        Leftover { kind: Some(K::KIND), id: view.named.id.to_string(), name: view.named.name, users }
    };
    Ok(views.into_iter().map(leftover).collect())
}

/// Removes the objects in `before` that are no longer in use. `before` lists the leftovers that
/// were found before the deploy. Objects that the managers have removed since then are also
/// reported as removed.
pub(super) async fn prune(client: &Client, stack: &Stack, before: &[Leftover], observer: DeployObserver<'_>) -> Result<(), Failure> {
    let remaining = if before.is_empty() { Vec::new() } else { leftovers(client, stack).await? };
    let has_secret = remaining.iter().any(|leftover| leftover.kind == Some(FileKind::Secret));
    let is_on_probation =
        has_secret && crate::releases::list(client, &stack.name).await?.iter().any(|it| it.content.probation_until_ms > 0);
    for leftover in before {
        let (noun, name) = (leftover.kind.map_or("network", FileKind::noun), leftover.name.as_str());
        match remaining.iter().find(|other| other.id == leftover.id) {
            Some(used) if !used.users.is_empty() => {
                // The stack's own services can still use a config that initialized a volume, so we
                // report only users outside the stack.
                let is_outside = |user: &&String| stack.services.iter().all(|service| service.spec.name != **user);
                let users: Vec<String> = used.users.iter().filter(is_outside).cloned().collect();
                if !users.is_empty() {
                    observer(DeployEvent::Kept { noun, name, users: &users });
                }
                continue;
            }
            // The managers remove it when the probation ends.
            Some(_) if is_on_probation && leftover.kind == Some(FileKind::Secret) => {
                observer(DeployEvent::KeptForProbation(name));
                continue;
            }
            Some(_) => retry_while_in_use(|| remove(client, leftover), observer).await?,
            None => {}
        }
        observer(DeployEvent::Removed { noun, name });
    }
    Ok(())
}

async fn remove(client: &Client, leftover: &Leftover) -> Result<(), Failure> {
    let (reference, request_id) = (leftover.id.clone(), request_id());
    let removed = match leftover.kind {
        None => call_with_timeout(client.control().remove_network(pb::RemoveNetworkRequest { reference, request_id })).await.map(drop),
        Some(kind) => {
            let request = pb::RemoveValueRequest { kind: pb::ValueKind::from(kind).into(), reference, request_id };
            call_with_timeout(client.control().remove_value(request)).await.map(drop)
        }
    };
    // A missing object is not an error, because the managers may have pruned it first.
    removed.or_else(|failure| if failure.exit == Exit::NotFound { Ok(()) } else { Err(failure) })
}

/// Retries a removal while the tasks that use the object are stopping.
pub(super) async fn retry_while_in_use<F: Future<Output = Result<(), Failure>>>(
    remove: impl Fn() -> F,
    observer: DeployObserver<'_>,
) -> Result<(), Failure> {
    let (started, mut is_explained) = (Instant::now(), false);
    loop {
        match remove().await {
            Err(failure) if failure.code.as_deref() == Some(code::PRECONDITION) && started.elapsed() < IN_USE_TIMEOUT => {
                if started.elapsed() >= QUIET_WAIT && !std::mem::replace(&mut is_explained, true) {
                    observer(DeployEvent::Waiting(&failure.what));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            removed => return removed,
        }
    }
}
