//! The cluster's images for the user of this host: what they are called, and what a name means there.

use cluster_api::{ApiError, pb};
use cluster_image::{Image, Lease};
use cluster_types::ImageRef;
use tonic::Status;

use super::OwnRegistry;
use super::managers::ask;
use crate::images::refusal;

impl OwnRegistry {
    /// Every tag of the cluster; none without one.
    ///
    /// # Errors
    /// When no manager answers.
    pub(crate) async fn kept(&self) -> Result<Vec<pb::KeptImage>, ApiError> {
        if self.link.place().is_none() {
            return Ok(Vec::new());
        }
        Ok(ask!(self.link, None, show_images(pb::ShowImagesRequest {}))?.images)
    }

    /// The image that a name means to the cluster, or else to this host, brought here, with the promise that it stays. No registry outside is
    /// asked.
    ///
    /// # Errors
    /// When neither has it, or it cannot be brought here.
    pub(crate) async fn current(&self, reference: &str) -> Result<(Image, Lease), Status> {
        let named = reference.parse::<ImageRef>().ok();
        let digest = match &named {
            Some(named) if named.digest.is_none() && self.link.place().is_some() => self.meaning(named).await?,
            _ => None,
        };
        let found = match (digest, named) {
            (Some(digest), Some(named)) => {
                let found = self.images.ensure(&ImageRef { digest: Some(digest), ..named.clone() }.to_string()).await;
                // It may have come here under its digest alone.
                found.map(|(mut image, hold)| {
                    let name = named.to_string();
                    if !image.names.contains(&name) {
                        image.names.push(name);
                    }
                    (image, hold)
                })
            }
            // What is here is not fetched.
            _ => match self.images.resolve(reference) {
                Some(image) => self.images.ensure(&image.digest).await,
                None => Err(cluster_image::ImageError::Missing(reference.to_owned())),
            },
        };
        found.map_err(|error| refusal(&error).into())
    }

    async fn meaning(&self, named: &ImageRef) -> Result<Option<String>, ApiError> {
        let (repository, tag) = (named.cluster_repository(), named.tag.clone().unwrap_or_default());
        let request = pb::FindImageRequest { repository, tag, digest: String::new(), vouched: !named.is_cluster_registry() };
        let found = ask!(self.link, None, find_image(request))?.manifest;
        Ok(found.and_then(|manifest| Some(manifest.name.split_once('@')?.1.to_owned())))
    }

    /// Takes a name away from the cluster; whether it had it.
    ///
    /// # Errors
    /// When another host or a user has set it, or no manager answers.
    pub(crate) async fn withdraw(&self, reference: &str) -> Result<bool, ApiError> {
        let (Some(place), Ok(named)) = (self.link.place(), reference.parse::<ImageRef>()) else { return Ok(false) };
        let (repository, by_operator) = (named.cluster_repository(), place.is_manager());
        let (tag, digest) = (named.tag.filter(|_| named.digest.is_none()).unwrap_or_default(), named.digest.unwrap_or_default());
        let request = pb::WithdrawImageRequest { repository, tag, digest, by_operator };
        Ok(ask!(self.link, None, withdraw_image(request))?.found)
    }

    /// Has the cluster forget the images that have no name and no user. On a manager's host alone: others have no say in that.
    ///
    /// # Errors
    /// When no manager answers.
    pub(crate) async fn prune(&self) -> Result<Vec<String>, ApiError> {
        let mut gone = Vec::new();
        while self.link.place().is_some_and(|place| place.is_manager()) {
            let more = ask!(self.link, None, prune_own_images(pb::PruneOwnImagesRequest {}))?.gone;
            if more.is_empty() {
                break;
            }
            gone.extend(more);
        }
        Ok(gone)
    }
}
