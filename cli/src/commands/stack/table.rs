//! Prints the services of a stack as a table.

use cluster_client::{Client, Failure, ServiceView};
use cluster_types::stack_of;

use crate::render::output::ListFlags;
use crate::render::row::ServiceRow;

/// Prints the services of a stack, sorted by name.
pub(crate) async fn services(client: &Client, stack: &str) -> Result<(), Failure> {
    show(client, stack, &ListFlags::default()).await
}

pub(super) async fn show(client: &Client, stack: &str, list: &ListFlags) -> Result<(), Failure> {
    let mut services = client.allow_stale().all::<ServiceView>().await?;
    services.retain(|view| stack_of(&view.spec().labels) == Some(stack));
    services.sort_by(|one, other| one.name().cmp(other.name()));
    list.show(&services.into_iter().map(ServiceRow).collect::<Vec<_>>())
}
