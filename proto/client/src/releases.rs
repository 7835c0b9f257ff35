//! The releases and previews of stacks, and the releases that the managers derive from them without Compose files.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_api::{FieldError, pb};
use cluster_compose::stack::{Stack, StackService};
use cluster_types::release::{LocalInputs, ReleaseOutcome};
use cluster_types::{Timestamp, stack_of};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use crate::deploy::{Changed, await_release, skipped_edits_of};
use crate::wait::WaitObserver;
use crate::{Client, Exit, Failure, ServiceView, request_id, rfc3339};

/// The longest name of a preview, which leaves room for the names of its services.
const MAX_PREVIEW_NAME: usize = 40;
/// How long the removal of a preview may take.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A release, as the managers list it.
#[derive(Debug, Clone, PartialEq)]
pub struct ReleaseView {
    /// When it began.
    pub created: Timestamp,
    /// Who made it, and why.
    pub author: pb::Author,
    /// The description.
    pub content: pb::Release,
}

impl TryFrom<pb::Named> for ReleaseView {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let Some(pb::named::Content::Release(content)) = named.content else { return Err(FieldError::new("content", "is not a release")) };
        Ok(Self { created: Timestamp(named.meta.unwrap_or_default().created_ms), author: named.author.unwrap_or_default(), content })
    }
}

impl ReleaseView {
    /// Returns the state. One that this version does not know counts as a failure.
    #[must_use]
    pub fn state(&self) -> ReleaseOutcome {
        self.content.state.parse().unwrap_or(ReleaseOutcome::Failed)
    }

    /// Renders the release as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let release = &self.content;
        json!({
            "Stack": release.stack,
            "Number": release.number,
            "CreatedAt": rfc3339(self.created),
            "By": self.author.by,
            "Message": self.author.message,
            "Origin": release.origin,
            "Commit": release.commit,
            "Result": release.state,
            "FailedService": release.service,
            "Reason": release.reason,
            "Notes": release.notes,
            "Output": release.output,
            "ProbationUntil": (release.probation_until_ms > 0).then(|| rfc3339(Timestamp(release.probation_until_ms))),
            "Images": BTreeMap::from_iter(&release.images),
            "Changed": release.changed,
        })
    }
}

/// Lists the releases of a stack, the oldest first, or the latest of every stack if `stack` is empty.
pub async fn list(client: &Client, stack: &str) -> Result<Vec<ReleaseView>, Failure> {
    let call =
        |page_token| async move { client.stacks().list_releases(pb::ListReleasesRequest { stack: stack.to_owned(), page_token }).await };
    client.pages(call, |page: pb::ListNamedResponse| (page.items, page.next_page_token)).await
}

/// Returns the number of the release that a stack runs, among all of its releases.
#[must_use]
pub fn current(releases: &[ReleaseView]) -> Option<u64> {
    Some(in_effect(releases)?.content.number)
}

fn in_effect(releases: &[ReleaseView]) -> Option<&ReleaseView> {
    releases.iter().find(|release| release.content.is_current)
}

/// Returns what the release that a stack runs has taken from environment files, or `None` if it has no such record.
pub async fn local_inputs(client: &Client, stack: &str) -> Result<Option<LocalInputs>, Failure> {
    let all = list(&client.waiting_for_leader(), stack).await?;
    Ok(in_effect(&all).map_or_else(|| Some(LocalInputs::default()), |release| release.content.inputs.clone().map(Into::into)))
}

/// The variables whose values the managers mask in a plan or a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Masked {
    /// Those that may be secrets.
    Secrets,
    /// All of them.
    All,
}

/// Returns the steps from one release to another. Release 0 is the state before `to`.
pub async fn compare(client: &Client, stack: &str, (from, to): (u64, u64), masked: Masked) -> Result<Vec<pb::StackStep>, Failure> {
    let request = pb::CompareReleasesRequest { stack: stack.to_owned(), from, to, masks_all: masked == Masked::All };
    Ok(client.read(client.stacks().compare_releases(request)).await?.steps)
}

/// A release that the managers derive from others.
#[derive(Debug, Clone)]
pub enum Derivation {
    /// A rollback.
    Rollback {
        /// The release to return to. Without it, the last change is undone.
        to: Option<u64>,
        /// Whether the earlier versions of secrets and variables come back.
        restores_secrets: bool,
        /// Whether the jobs run again.
        runs_jobs: bool,
        /// The sources of the mounts whose earlier files replace what containers have written.
        overwrite: Vec<String>,
    },
    /// A promotion of another stack's images.
    Promotion(pb::ReleaseSource),
}

impl Derivation {
    /// Returns the plan.
    pub async fn plan(&self, client: &Client, stack: &str, masked: Masked) -> Result<pb::DeployStackResponse, Failure> {
        self.send(client, stack, pb::ReleaseChange { plan_only: true, masks_all: masked == Masked::All, ..pb::ReleaseChange::default() })
            .await
    }

    /// Applies a plan, unless the stack has changed since.
    pub async fn apply(
        &self,
        client: &Client,
        stack: &str,
        plan: &pb::DeployStackResponse,
        message: &str,
    ) -> Result<StartedRelease, Failure> {
        let (seen, seen_revisions, message) = (plan.index, plan.revisions.clone(), message.to_owned());
        let change = pb::ReleaseChange { seen, seen_revisions, message, ..pb::ReleaseChange::default() };
        let started = StartedRelease::prepare(client, stack).await?;
        Ok(started.with_number(self.send(client, stack, change).await?.release))
    }

    async fn send(&self, client: &Client, stack: &str, change: pb::ReleaseChange) -> Result<pb::DeployStackResponse, Failure> {
        let id = request_id();
        let call = || async {
            let (request_id, stack, change) = (id.clone(), stack.to_owned(), Some(change.clone()));
            match self.clone() {
                Self::Rollback { to, restores_secrets, runs_jobs, overwrite } => {
                    let request = pb::RollBackStackRequest { request_id, stack, to, restores_secrets, runs_jobs, change, overwrite };
                    client.stacks().roll_back_stack(request).await
                }
                Self::Promotion(source) => {
                    client.stacks().promote_stack(pb::PromoteStackRequest { request_id, stack, source: Some(source), change }).await
                }
            }
        };
        client.waiting_for_leader().repeat(call).await
    }
}

/// A release that the managers have accepted.
#[derive(Debug)]
pub struct StartedRelease {
    client: Client,
    /// The stack.
    pub stack: String,
    /// The number, or 0 if the request has changed no service.
    pub number: u64,
    /// The tasks that had ended before the release.
    ended: Changed,
}

impl StartedRelease {
    /// Reads what a wait must know about the time before the release.
    pub(crate) async fn prepare(client: &Client, stack: &str) -> Result<Self, Failure> {
        let (client, mut ended) = (client.waiting_for_leader(), Changed::new());
        for view in client.all::<ServiceView>().await?.iter().filter(|view| stack_of(&view.spec().labels) == Some(stack)) {
            ended.insert(view.name().to_owned(), client.ended_task_ids(view).await?);
        }
        Ok(Self { client, stack: stack.to_owned(), number: 0, ended })
    }

    pub(crate) fn with_number(self, number: u64) -> Self {
        Self { number, ..self }
    }

    /// Returns the uploaded paths that the release has left as they were, each with the source of its mount.
    pub async fn skipped_edits(&self) -> Result<BTreeMap<String, String>, Failure> {
        let all = list(&self.client, &self.stack).await?;
        let changed = all.iter().find(|release| release.content.number == self.number).map(|release| &release.content.changed);
        skipped_edits_of(&self.client, |name| changed.is_some_and(|changed| changed.iter().any(|it| it == name))).await
    }

    /// Waits until the release has succeeded, or until it has been undone.
    pub async fn wait(&self, timeout: Option<Duration>, observer: WaitObserver<'_>) -> Result<(), Failure> {
        let all = list(&self.client, &self.stack).await?;
        let Some(release) = all.iter().map(|view| &view.content).find(|release| release.number == self.number) else { return Ok(()) };
        let (mut stack, mut changed) = (Stack { name: self.stack.clone(), ..Stack::default() }, Changed::new());
        for name in release.changed.iter().filter(|name| release.images.contains_key(*name)) {
            let mut service = StackService::default();
            service.spec.name.clone_from(name);
            stack.services.push(service);
            changed.insert(name.clone(), self.ended.get(name).cloned().unwrap_or_default());
        }
        await_release(&self.client, &stack, (self.number, changed), timeout, observer).await
    }
}

/// A preview, as the managers list it.
#[derive(Debug, Clone, PartialEq)]
pub struct PreviewView {
    /// The name of its stack.
    pub name: String,
    /// The description.
    pub content: pb::Preview,
}

impl TryFrom<pb::Named> for PreviewView {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let Some(pb::named::Content::Preview(content)) = named.content else { return Err(FieldError::new("content", "is not a preview")) };
        Ok(Self { name: named.name, content })
    }
}

/// Lists the previews.
pub async fn previews(client: &Client) -> Result<Vec<PreviewView>, Failure> {
    let call =
        |page_token| async move { client.stacks().list_previews(pb::ListNamedRequest { reference: String::new(), page_token }).await };
    client.pages(call, |page: pb::ListNamedResponse| (page.items, page.next_page_token)).await
}

/// Returns the stack name for a preview of any text, such as a branch. A text that is not a valid name gets a
/// hash of itself, so that different texts never share a stack.
#[must_use]
pub fn preview_name(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let plain = Vec::from_iter(lower.split(|it: char| !it.is_ascii_alphanumeric()).filter(|word| !word.is_empty())).join("-");
    if plain == text && (1..=MAX_PREVIEW_NAME).contains(&plain.len()) {
        return plain;
    }
    let start = plain[..plain.len().min(MAX_PREVIEW_NAME - 9)].trim_end_matches('-');
    format!("{}-{:.8x}", if start.is_empty() { "preview" } else { start }, Sha256::digest(text))
}

/// Lets a preview expire now. With `waits`, returns once it has been removed with its data.
pub async fn close_preview(client: &Client, name: &str, waits: bool) -> Result<(), Failure> {
    let (client, request) = (&client.waiting_for_leader(), pb::RemoveNamedRequest { reference: name.to_owned(), request_id: request_id() });
    client.repeat(|| async { client.stacks().close_preview(request.clone()).await }).await?;
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    while waits && previews(client).await?.iter().any(|preview| preview.name == name) {
        if Instant::now() >= deadline {
            let failure =
                Failure::new("E0303", format!("timed out: the preview {name} has not been removed completely")).exit(Exit::Timeout);
            return Err(failure
                .fix("see whether a node with its data is down: cluster status")
                .note("The removal continues in the background."));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_gives_a_short_valid_name_that_no_other_text_has() {
        let long = "a".repeat(300);
        let texts = ["pr-42", "PR-42", "pr/42", "pr--42", "../../etc", "$(reboot)", "", "-", "é", "a\nb", &long, &format!("{long}b")];
        let names = texts.map(preview_name);
        assert_eq!(names[0], "pr-42");
        assert_eq!(std::collections::BTreeSet::from_iter(&names).len(), texts.len());
        for name in names {
            assert!(name.len() <= MAX_PREVIEW_NAME && name == cluster_types::compose::dns_label(&name), "{name}");
            assert_eq!(preview_name(&name), name, "the printed name selects the same preview");
        }
    }
}
