//! Removes the networks, secrets and configs that are no longer part of a stack. They can only be
//! removed after the tasks that used them have stopped.

use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::{
    Client, Config, Failure, NetworkView, Secret, VersionedFileResource, VersionedFileView, call_with_timeout, request_id,
};
use cluster_compose::stack::Stack;
use cluster_types::{FileKind, stack_of};
use tokio::time::Instant;

use crate::print;

/// How long to wait for tasks to stop. Their default grace period is ten seconds.
const IN_USE_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Removes the objects that have the stack's label but are no longer in the stack.
pub(crate) async fn prune(client: &Client, stack: &Stack) -> Result<(), Failure> {
    let is_gone = |name: &str| stack.networks.iter().all(|network| network.name != name);
    for view in client.all::<NetworkView>().await? {
        let name = &view.network.spec.name;
        if stack_of(&view.network.spec.labels) == Some(&stack.name)
            && is_gone(name)
            && !is_still_used("network", name, &view.services, stack)
        {
            let remove = async || {
                let request = pb::RemoveNetworkRequest { reference: name.clone(), request_id: request_id() };
                call_with_timeout(client.control().remove_network(request)).await.map(drop)
            };
            retry_while_in_use(remove).await?;
            print::status(&format!("removed network {name}"));
        }
    }
    prune_secrets_or_configs::<Secret>(client, stack).await?;
    prune_secrets_or_configs::<Config>(client, stack).await
}

async fn prune_secrets_or_configs<K: VersionedFileResource>(client: &Client, stack: &Stack) -> Result<(), Failure> {
    let is_gone = |kind: FileKind, name: &str| stack.values.iter().all(|value| (value.kind, value.name.as_str()) != (kind, name));
    for view in client.all::<VersionedFileView<K>>().await? {
        let name = &view.named.name;
        let users: Vec<String> = view.users.iter().map(|(service, _)| service.clone()).collect();
        if stack_of(&view.named.labels) == Some(&stack.name) && is_gone(K::KIND, name) && !is_still_used(K::NOUN, name, &users, stack) {
            let remove = async || {
                let kind = pb::ValueKind::from(K::KIND).into();
                let request = pb::RemoveValueRequest { kind, reference: name.clone(), request_id: request_id() };
                call_with_timeout(client.control().remove_value(request)).await.map(drop)
            };
            retry_while_in_use(remove).await?;
            print::status(&format!("removed {} {name}", K::NOUN));
        }
    }
    Ok(())
}

/// Returns true if a service still uses the object, and prints a note if that service is outside
/// the stack. The stack's own services can still use a config that initialized one of their
/// volumes.
fn is_still_used(noun: &str, name: &str, users: &[String], stack: &Stack) -> bool {
    let is_own = |user: &&String| stack.services.iter().any(|service| service.spec.name == **user);
    let others: Vec<&str> = users.iter().filter(|user| !is_own(user)).map(String::as_str).collect();
    if !others.is_empty() {
        print::status(&format!("kept {noun} {name}: it is used by {}", others.join(", ")));
    }
    !users.is_empty()
}

/// Retries a removal while the tasks that use the object are stopping.
pub(crate) async fn retry_while_in_use(remove: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
    let deadline = Instant::now() + IN_USE_TIMEOUT;
    loop {
        match remove().await {
            Err(failure) if failure.code.as_deref() == Some(code::PRECONDITION) && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_INTERVAL).await
            }
            removed => return removed,
        }
    }
}
