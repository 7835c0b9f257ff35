//! `cluster context rm`: removes contexts.

use clap::Args;
use cluster_client::Failure;

use crate::commands::batch::BatchResults;
use crate::contexts::Contexts;
use crate::print;

/// Arguments of `cluster context rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Remove a context even if it is the current one
    #[arg(short, long)]
    force: bool,
    /// Names of the contexts
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

impl Rm {
    /// Removes each context and prints the names of those removed.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (contexts, mut each) = (Contexts::for_current_user()?, BatchResults::default());
        for name in self.names {
            if each.record(contexts.remove(&name, self.force)).is_some() {
                print::data(&format!("{name}\n"))?;
            }
        }
        each.finish()
    }
}
