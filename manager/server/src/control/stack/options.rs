//! What a deploy says about its release: the commit, the stack whose images it takes, and whether it is a preview.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::planning::release::{self, NewRelease, PlannedRelease, promotion};
use cluster_decide::planning::stack::{Plan, StackSpec};
use cluster_decide::planning::temporary_stack::{self, PreviewOptions};
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::release::{LocalInputs, Origin, Release, Traits};
use cluster_types::stack::check_pattern;
use cluster_types::{Author, Timestamp, limits};

use super::outcome::{Outcome, refused};
use crate::scope;

const MAX_COMMIT_BYTES: usize = 80;

/// The validated options of a deploy.
pub(super) struct Options {
    commit: String,
    may_undo: bool,
    is_unrecorded: bool,
    public_variables: BTreeSet<String>,
    inputs: Option<LocalInputs>,
    scaled: Vec<String>,
    source: Option<Release>,
    preview: Option<PreviewOptions>,
}

impl Options {
    pub(super) fn parse(view: &View, request: &pb::DeployStackRequest) -> Result<Self, ApiError> {
        let pb::ReleaseOptions { commit, may_undo, public_variables, source, preview, is_unrecorded, scaled, inputs } =
            request.release.clone().unwrap_or_default();
        if commit.len() > MAX_COMMIT_BYTES || !commit.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(FieldError::new("commit", format!("must have at most {MAX_COMMIT_BYTES} ASCII characters, and no spaces")).into());
        }
        source.iter().try_for_each(|source| scope::check_stack(view, &source.stack))?;
        let source = source.map(|source| promotion::source(view, &source.stack, source.number).cloned()).transpose().map_err(refused)?;
        let preview = preview.map(|preview| parse_preview(&request.name, preview)).transpose()?;
        let (public_variables, inputs) = (public_variables.into_iter().collect(), inputs.map(Into::into));
        Ok(Self { commit, may_undo, is_unrecorded, public_variables, inputs, scaled, source, preview })
    }

    pub(super) fn is_preview(&self) -> bool {
        self.preview.is_some()
    }

    /// Removing a preview's services like those of any stack is allowed. Its data still expires.
    pub(super) fn check_name(&self, view: &View, desired: &StackSpec) -> Result<(), ApiError> {
        if desired.services.is_empty() && !self.is_preview() {
            return Ok(());
        }
        temporary_stack::check_name(view, &desired.name, self.preview.as_ref()).map_err(refused)
    }

    /// Chooses the images of the services, and adapts those of a preview. Returns warnings.
    pub(super) fn prepare(&self, view: &View, desired: &mut StackSpec) -> Result<Vec<String>, ApiError> {
        let mut warnings =
            self.source.as_ref().map(|source| desired.promote(view, source)).transpose().map_err(refused)?.unwrap_or_default();
        desired.keep_own_images(view);
        desired.services.iter_mut().for_each(|service| service.forces_scale = self.scaled.contains(&service.spec.name));
        warnings
            .extend(self.preview.as_ref().map(|preview| desired.make_preview(preview)).transpose().map_err(refused)?.unwrap_or_default());
        Ok(warnings)
    }

    /// Adds the records of the release and of the preview to a plan.
    pub(super) fn record(
        &self,
        view: &View,
        desired: &StackSpec,
        mut plan: Plan,
        author: &Author,
        at: (Timestamp, u128),
    ) -> Result<Outcome, ApiError> {
        if let Some(preview) = &self.preview {
            temporary_stack::record(view, &desired.name, &mut plan, preview, author, at).map_err(refused)?;
        }
        if self.is_unrecorded {
            return Outcome::of(view, plan);
        }
        let release = NewRelease {
            origin: self.source.as_ref().map_or(Origin::Deploy, |source| Origin::Promotion(source.stack.clone(), source.number)),
            commit: self.source.as_ref().map_or(&self.commit, |source| &source.commit).clone(),
            traits: Traits { inputs: self.inputs.clone(), ..release::of_deploy(view, desired, self.public_variables.clone()) },
            may_undo: self.may_undo,
        };
        Outcome::record(view, &desired.name, PlannedRelease { plan, release, ..PlannedRelease::default() }, author, at.1)
    }
}

fn parse_preview(
    name: &str,
    pb::PreviewOptions { project, life_ms, domain, sleep_after }: pb::PreviewOptions,
) -> Result<PreviewOptions, FieldError> {
    let life = Duration::from_millis(life_ms);
    if life.is_zero() || life > limits::MAX_DURATION {
        return Err(FieldError::new("ttl", "must be greater than 0 and at most 1 year"));
    }
    if name != cluster_types::compose::dns_label(name) || project.ends_with('*') || check_pattern(&project).is_err() {
        return Err(FieldError::new("name", "the names of a preview and of its project may have only a-z, 0-9 and -"));
    }
    if !domain.is_empty() {
        validate::route_host(&format!("{name}.{domain}")).map_err(|reason| FieldError::new("domain", reason))?;
    }
    cluster_types::scaling::parse_sleep_after(&sleep_after).map_err(|reason| FieldError::new("sleep_after", reason))?;
    Ok(PreviewOptions { project, life, domain, sleep_after })
}
