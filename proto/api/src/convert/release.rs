//! Conversions for releases, previews and the limits of tokens.

use std::collections::BTreeSet;

use cluster_types::TokenLimits;
use cluster_types::release::{LocalInputs, Preview, Release, ReleaseState};

use crate::pb;

impl From<&Release> for pb::Release {
    fn from(release: &Release) -> Self {
        Self {
            stack: release.stack.clone(),
            number: release.number,
            origin: release.origin.to_string(),
            commit: release.commit.clone(),
            state: release.result.state.outcome().word().to_owned(),
            service: release.result.service.clone(),
            reason: release.result.reason.clone(),
            notes: release.result.notes.clone(),
            images: release.services.iter().map(|(name, spec)| (name.clone(), spec.task.container.image.clone())).collect(),
            changed: release.changed.keys().cloned().collect(),
            may_undo: release.may_undo,
            background: release.traits.background_jobs().cloned().collect(),
            inputs: release.traits.inputs.clone().map(Into::into),
            output: release.result.output.clone(),
            has_returned: release.result.state.has_returned(),
            is_superseded: release.result.state == ReleaseState::Superseded,
            // The other fields depend on other objects.
            ..Self::default()
        }
    }
}

impl From<LocalInputs> for pb::LocalInputs {
    fn from(LocalInputs { compose_files, interpolated, env_files }: LocalInputs) -> Self {
        let entry = |(file, names): (String, BTreeSet<String>)| (file, pb::VariableNames { names: names.into_iter().collect() });
        Self {
            compose_files: compose_files.into_iter().collect(),
            interpolated: interpolated.into_iter().map(entry).collect(),
            env_files: env_files.into_iter().map(entry).collect(),
        }
    }
}

impl From<pb::LocalInputs> for LocalInputs {
    fn from(pb::LocalInputs { compose_files, interpolated, env_files }: pb::LocalInputs) -> Self {
        let entry = |(file, variables): (String, pb::VariableNames)| (file, variables.names.into_iter().collect());
        Self {
            compose_files: compose_files.into_iter().collect(),
            interpolated: interpolated.into_iter().map(entry).collect(),
            env_files: env_files.into_iter().map(entry).collect(),
        }
    }
}

impl From<&Preview> for pb::Preview {
    fn from(preview: &Preview) -> Self {
        Self { project: preview.project.clone(), expires_ms: preview.expires.0, is_closing: preview.is_closing }
    }
}

impl From<&TokenLimits> for pb::TokenLimits {
    fn from(limits: &TokenLimits) -> Self {
        Self {
            stacks: limits.stacks.clone(),
            domains: limits.domains.clone(),
            images: limits.images.clone(),
            previews_only: limits.previews_only,
        }
    }
}

impl From<pb::TokenLimits> for TokenLimits {
    fn from(pb::TokenLimits { stacks, domains, images, previews_only }: pb::TokenLimits) -> Self {
        Self { stacks, domains, images, previews_only }
    }
}
