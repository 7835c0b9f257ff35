//! Lists the services of a stack.

use cluster_client::{Client, Failure, ServiceView};
use cluster_types::{Route, stack_of};

use crate::commands::service::ls::{print_problems, print_services};
use crate::print;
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

/// Prints the URLs of a stack, the shortest first, for scripts to pass on.
pub(super) async fn show_urls(client: &Client, stack: &str) -> Result<(), Failure> {
    let services = stack_services(client, stack).await?;
    let mut urls = Vec::from_iter(services.iter().flat_map(|view| &view.spec().routes).filter(|route| !route.is_internal).map(Route::url));
    urls.sort_by_key(|url| (url.contains('*'), !url.starts_with("https:"), url.len(), url.clone()));
    urls.dedup();
    print::data(&urls.iter().map(|url| format!("{url}\n")).collect::<String>())
}
