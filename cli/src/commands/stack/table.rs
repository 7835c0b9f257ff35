//! Lists the services of a stack.

use cluster_client::{Client, Failure, ServiceView};
use cluster_types::stack_of;

use crate::commands::service::ls::print_services;
use crate::render::output::ListFlags;

/// Returns the services of a stack.
pub(crate) async fn stack_services(client: &Client, stack: &str) -> Result<Vec<ServiceView>, Failure> {
    let mut services = client.all::<ServiceView>().await?;
    services.retain(|view| stack_of(&view.spec().labels) == Some(stack));
    Ok(services)
}

/// Prints the services of a stack that match the filters, sorted by name.
pub(super) async fn show(client: &Client, stack: &str, list: &ListFlags) -> Result<(), Failure> {
    print_services(stack_services(&client.allow_stale(), stack).await?, list)
}
