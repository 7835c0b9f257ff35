//! `cluster volume prune`: removes the anonymous volumes that no service refers to. The volumes of a
//! scaled-down service are kept, because the service reuses them when it scales up again. So
//! are the data that a restore has replaced and the volumes that a rollback mounts, which only
//! `volume rm` deletes, and those of an adoption that is not over.

use clap::Args;
use cluster_client::{Client, Failure, VolumeView, adoptions};
use cluster_types::backup::{REPLACED_LABEL, SCRATCH_LABEL};
use cluster_types::volume::ANONYMOUS_LABEL;

use super::rm::remove;
use crate::commands::batch::remove_each;
use crate::consent::{self, Action};
use crate::print;

/// Arguments of `cluster volume prune`.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// Also remove unused named volumes, such as those that `cluster down` has kept
    #[arg(short, long)]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(short, long, visible_alias = "force", visible_short_alias = 'f')]
    yes: bool,
}

impl Prune {
    /// Finds the unused volumes, asks for confirmation and removes them.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut unused = client.all::<VolumeView>().await?;
        unused.retain(|view| view.users.is_empty() && view.services.is_empty());
        unused.retain(|view| [REPLACED_LABEL, SCRATCH_LABEL].iter().all(|label| !view.named.labels.contains_key(*label)));
        if unused.is_empty() {
            print::status("No volumes to prune: each one is in use or belongs to a service.");
            return Ok(());
        }
        // The managers refuse the removal in any case, so a user who cannot list the adoptions can go on.
        for record in adoptions::list(client, "").await.unwrap_or_default() {
            for view in unused.extract_if(.., |view| record.adoption.volumes.contains(&view.named.name)) {
                print::status(&format!("Kept {}, which can still return to Docker with {}.", view.reference(), record.name));
            }
        }
        for view in unused.extract_if(.., |view| !view.former_services.is_empty()) {
            let (name, services) = (view.reference(), view.former_services.join(" or "));
            print::status(&format!("Kept {name}, which a rollback of {services} would mount. To delete it: cluster volume rm {name}"));
        }
        for view in unused.extract_if(.., |view| !self.all && !view.named.labels.contains_key(ANONYMOUS_LABEL)) {
            let name = view.reference();
            print::status(&format!("Kept {name}, which is a named volume. To delete it: cluster volume rm {name}"));
        }
        let names: Vec<String> = unused.iter().map(VolumeView::reference).collect();
        if names.is_empty() {
            return Ok(());
        }
        consent::require(client, Action::Destructive(&consent::deletion_of(&names)), self.yes)?;
        remove_each::<VolumeView>(client, names, async |reference| remove(client, reference, false).await).await
    }
}
