//! Removes the networks, secrets and configs that are no longer part of a stack. They can only be
//! removed after the tasks that used them have stopped.

use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::{Client, Config, Failure, NetworkView, Secret, ValueNoun, ValueView, answer, request_id};
use cluster_compose::stack::Stack;
use cluster_types::{ValueKind, stack_of};
use tokio::time::Instant;

use crate::print;

/// How long to wait for tasks to stop. Their default grace period is ten seconds.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// Removes the objects that have the stack's label but are no longer in the stack.
pub(crate) async fn sweep(client: &Client, stack: &Stack) -> Result<(), Failure> {
    let is_gone = |name: &str| stack.networks.iter().all(|network| network.name != name);
    for view in client.all::<NetworkView>().await? {
        let name = &view.network.spec.name;
        if stack_of(&view.network.spec.labels) == Some(&stack.name) && is_gone(name) && !stays("network", name, &view.services, stack) {
            let remove = async || {
                let request = pb::RemoveNetworkRequest { reference: name.clone(), request_id: request_id() };
                answer(client.control().remove_network(request)).await.map(drop)
            };
            insist(remove).await?;
            print::words(&format!("removed network {name}"));
        }
    }
    values::<Secret>(client, stack).await?;
    values::<Config>(client, stack).await
}

async fn values<K: ValueNoun>(client: &Client, stack: &Stack) -> Result<(), Failure> {
    let is_gone = |kind: ValueKind, name: &str| stack.values.iter().all(|value| (value.kind, value.name.as_str()) != (kind, name));
    for view in client.all::<ValueView<K>>().await? {
        let name = &view.named.name;
        let users: Vec<String> = view.users.iter().map(|(service, _)| service.clone()).collect();
        if stack_of(&view.named.labels) == Some(&stack.name) && is_gone(K::KIND, name) && !stays(K::NOUN, name, &users, stack) {
            let remove = async || {
                let kind = pb::ValueKind::from(K::KIND).into();
                let request = pb::RemoveValueRequest { kind, reference: name.clone(), request_id: request_id() };
                answer(client.control().remove_value(request)).await.map(drop)
            };
            insist(remove).await?;
            print::words(&format!("removed {} {name}", K::NOUN));
        }
    }
    Ok(())
}

/// Returns true if a service still uses the object, and prints a note if that service is outside
/// the stack. The stack's own services can still use a config that initialized one of their
/// volumes.
fn stays(noun: &str, name: &str, users: &[String], stack: &Stack) -> bool {
    let is_own = |user: &&String| stack.services.iter().any(|service| service.spec.name == **user);
    let others: Vec<&str> = users.iter().filter(|user| !is_own(user)).map(String::as_str).collect();
    if !others.is_empty() {
        print::words(&format!("kept {noun} {name}: it is used by {}", others.join(", ")));
    }
    !users.is_empty()
}

/// Retries a removal while the tasks that use the object are stopping.
pub(crate) async fn insist(remove: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match remove().await {
            Err(failure) if failure.code.as_deref() == Some(code::PRECONDITION) && Instant::now() < deadline => {
                tokio::time::sleep(PAUSE).await
            }
            removed => return removed,
        }
    }
}
