//! `cluster image`: manages the images of this host and of the cluster.

pub(crate) mod build;
mod history;
pub(crate) mod import;
mod inspect;
mod login;
mod ls;
mod prune;
mod pull;
mod push;
mod rm;
mod save;
mod tag;

pub(super) use cluster_client::build::publish;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster image`.
#[derive(Debug, Subcommand)]
pub(crate) enum Image {
    /// Build an image from a Dockerfile
    Build(Box<build::Build>),
    /// Load images from an OCI or `docker save` archive
    #[command(visible_alias = "load")]
    Import(import::Import),
    /// Show the history of an image
    History(history::History),
    /// Show detailed information about images
    Inspect(inspect::Inspect),
    /// Pull an image from a registry
    Pull(pull::Pull),
    /// Push an image to a registry
    Push(push::Push),
    /// Save images to a tar archive that `docker load` accepts
    Save(save::Save),
    /// Add a tag to an image
    Tag(tag::Tag),
    /// Remove unused images and the build cache from this host
    Prune(prune::Prune),
    /// List images
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Remove images from this host, and their tags from the cluster
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl Image {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Build(build) => build.run(client).await,
            Self::History(history) => history.run(client).await,
            Self::Import(import) => import.run(client).await,
            Self::Inspect(inspect) => inspect.run(client).await,
            Self::Push(push) => push.run(client).await,
            Self::Save(save) => save.run(client).await,
            Self::Tag(tag) => tag.run(client).await,
            Self::Prune(prune) => prune.run(client).await,
            Self::Pull(pull) => pull.run(client).await,
            Self::Ls(ls) => ls.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
        }
    }
}
