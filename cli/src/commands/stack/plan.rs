//! `cluster plan`: previews the changes that a deploy would make.

use clap::Args;
use cluster_client::deploy::{DeployPlan, PlanOptions, use_own_image_names};
use cluster_client::{Client, Failure};

use super::deploy::show;
use super::files::ComposeFiles;
use super::release::ReleaseFlags;
use super::resolve::ResolveImage;
use super::selection::Selection;
use crate::print;
use crate::render::stack as render;

/// Arguments of `cluster plan`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Preview a deploy of the Compose file in the current directory
  cluster plan

  # Preview a deploy with an override file
  cluster plan -f compose.yaml -f compose.prod.yaml")]
pub(crate) struct Plan {
    #[command(flatten)]
    files: ComposeFiles,
    #[command(flatten)]
    selection: Selection,
    /// Keep services, networks, secrets and configs that are no longer in the Compose files
    #[arg(long)]
    no_prune: bool,
    #[command(flatten)]
    resolve: ResolveImage,
    #[command(flatten)]
    release: ReleaseFlags,
}

impl Plan {
    /// Prints the plan without changing anything.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut application = self.selection.load(client, self.files.with_preview(self.release.preview_stack())).await?;
        application.stack.services.iter_mut().filter(|_| self.release.promotes()).for_each(|service| service.build = None);
        use_own_image_names(client, &mut application.stack).await?;
        let release = self.release.options(&application);
        let options = PlanOptions { release, ..PlanOptions::new(!self.no_prune && !application.is_partial, self.resolve.mode()) };
        let stack = &application.stack;
        let plan = DeployPlan::new(client, stack, options, &show).await.map_err(|failure| application.locate(failure))?;
        let planned = &application.masked(&plan);
        planned.warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
        if !planned.awaited_job.is_empty() {
            print::status(&format!("note: the deploy would wait for the job {} to end", planned.awaited_job));
        }
        for service in stack.services.iter().filter(|service| service.build.is_some()) {
            print::status(&format!("note: {} would be built first; this plan assumes that its image does not change", service.key));
        }
        print::data(&render::plan(&stack.name, planned))
    }
}
