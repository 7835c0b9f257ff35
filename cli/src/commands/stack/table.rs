//! Lists the services of a stack.

use cluster_client::{Client, Failure, ServiceView};
use cluster_types::stack_of;

use crate::commands::service::ls::{print_problems, print_services};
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

/// Prints only the problems of a stack's services.
pub(crate) async fn show_problems(client: &Client, stack: &str) -> Result<(), Failure> {
    let services = client.for_supplementary_reads().all::<ServiceView>().await?;
    print_problems(services.iter().filter(|view| stack_of(&view.spec().labels) == Some(stack)), &ListFlags::default());
    Ok(())
}
