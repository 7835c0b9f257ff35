//! `cluster context ls`: lists contexts.

use clap::Args;
use cluster_client::Failure;

use crate::contexts::Contexts;
use crate::render::output::ListFlags;
use crate::render::row::ContextRow;

/// Arguments of `cluster context ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

impl Ls {
    /// Prints the contexts, sorted by name. The row of an unreadable context shows the error.
    pub(crate) fn run(self, used: Option<&str>) -> Result<(), Failure> {
        let (contexts, filters) = (Contexts::for_current_user()?, self.list.filters(&["name"])?);
        let mut names = contexts.names()?;
        names.retain(|name| filters.values().all(|values| values.iter().any(|value| name.starts_with(value))));
        let rows = names.into_iter().map(|name| ContextRow { context: contexts.get(&name), used: used == Some(&name), name });
        self.list.show(&rows.collect::<Vec<_>>())
    }
}
