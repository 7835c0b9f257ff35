//! What the leader has concluded about the latest change of a service. Only the judge of
//! `cluster-decide` writes it, and everything else prints it.
//!
//! ```text
//!   change ──► Waiting ── serves ──► Observing ── probation ends ──► Proven
//!                 │                      │
//!                 └──────► Failed ◄──────┘      The policy then returns to the last fallback,
//!                                               which is a change again, or pauses.
//! ```

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::evidence::Answer;
use crate::{FailureAction, ServiceSpec, Timestamp, UpdateConfig, UpdateOrder, Version};

/// How long the leader watches a version after it has begun to serve.
pub const DEFAULT_PROBATION: Duration = Duration::from_secs(600);

/// The longest probation.
const MAX_PROBATION: Duration = Duration::from_secs(86_400);

/// The label of the temporary services with which the judge compares two versions. Its value is
/// the ID of the service that is judged.
pub const COMPARISON_LABEL: &str = "cluster.comparison";

/// How the changes of a service are proven. A service without it is updated as in Swarm.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ReleasePolicy {
    /// Whether a user has chosen the order of updates. `start-first` then also applies to host
    /// paths and network shares.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_order: bool,
    /// Whether a user has chosen the size of the batches, which then never grow.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_parallelism: bool,
    /// The request that a new container must answer.
    #[serde(skip_serializing_if = "ProbePath::is_default")]
    pub probe: ProbePath,
    /// The length of the probation, if it is not [`DEFAULT_PROBATION`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probation: Option<Duration>,
    /// Whether a return may start an older image on data that a newer one has written. By
    /// default, it may if the replicas share that data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allows_older_image: Option<bool>,
}

/// The path that probes request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProbePath {
    /// The root of the first route, or of a published port on which web servers usually listen.
    #[default]
    Root,
    /// This path.
    Path(String),
    /// No request is sent.
    Off,
}

impl ProbePath {
    /// The longest path.
    pub const MAX_BYTES: usize = 1_024;

    fn is_default(&self) -> bool {
        *self == Self::Root
    }
}

impl std::fmt::Display for ProbePath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Root => "auto",
            Self::Path(path) => path,
            Self::Off => "off",
        })
    }
}

impl std::str::FromStr for ProbePath {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_url_text = text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"#<>`".contains(&byte));
        match text {
            "off" | "false" => Ok(Self::Off),
            "auto" | "true" => Ok(Self::Root),
            _ if text.starts_with('/') && is_url_text && text.len() <= Self::MAX_BYTES => Ok(Self::Path(text.to_owned())),
            _ => Err(format!("use `off`, `auto` or a path such as /up, with at most {} URL-encoded characters", Self::MAX_BYTES)),
        }
    }
}

impl ReleasePolicy {
    /// Checks the limits of the settings.
    pub fn check(&self) -> Result<(), String> {
        if self.probation.is_some_and(|length| length > MAX_PROBATION) {
            return Err("the probation is longer than 24 hours: shorten it".to_owned());
        }
        match &self.probe {
            ProbePath::Path(path) if path.parse().as_ref() != Ok(&self.probe) => {
                Err("the probe's path is invalid: use a URL-encoded path such as /up".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Returns the word for [`Self::allows_older_image`].
    #[must_use]
    pub fn older_image(&self) -> &'static str {
        match self.allows_older_image {
            Some(true) => "allow",
            Some(false) => "refuse",
            None => "auto",
        }
    }

    /// Parses the value of [`Self::allows_older_image`].
    pub fn parse_older_image(text: &str) -> Result<Option<bool>, String> {
        match text {
            "allow" => Ok(Some(true)),
            "refuse" => Ok(Some(false)),
            "auto" => Ok(None),
            _ => Err("use allow, refuse or auto".to_owned()),
        }
    }
}

impl UpdateConfig {
    /// Returns the default settings of a service that has a [`ReleasePolicy`].
    #[must_use]
    pub fn safe() -> Self {
        Self { order: UpdateOrder::StartFirst, failure_action: FailureAction::Rollback, ..Self::default() }
    }

    /// Returns the default rollback settings of such a service.
    #[must_use]
    pub fn safe_rollback() -> Self {
        Self { order: UpdateOrder::StartFirst, ..Self::default() }
    }
}

impl ServiceSpec {
    /// Returns the policy by which new containers must prove themselves. A job proves itself by completing.
    #[must_use]
    pub fn release_policy(&self) -> Option<&ReleasePolicy> {
        self.settings.release.as_ref().filter(|_| !self.mode.is_job())
    }

    /// Returns the policy for changing it. A service that has none gets the default one, with the
    /// safe values for those update settings that are still Swarm's defaults.
    pub fn release_policy_mut(&mut self) -> &mut ReleasePolicy {
        if self.settings.release.is_none() && !self.mode.is_job() {
            let has_own_order = self.update.order == UpdateOrder::StartFirst;
            let has_own_parallelism = self.update.parallelism != UpdateConfig::default().parallelism;
            self.settings.release = Some(ReleasePolicy { has_own_order, has_own_parallelism, ..ReleasePolicy::default() });
            (self.update.order, self.rollback.order) = (UpdateOrder::StartFirst, UpdateOrder::StartFirst);
            if self.update.failure_action == FailureAction::Pause {
                self.update.failure_action = FailureAction::Rollback;
            }
        }
        self.settings.release.get_or_insert_default()
    }
}

/// The judge's record of a service's latest change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Judgment {
    /// The spec version that is judged. Scaling does not advance it.
    pub target: Version,
    /// The number of that spec's revision.
    pub revision: u64,
    /// The release that a failure of the change undoes, if any.
    pub release: Option<u64>,
    /// When the judge first saw the change.
    pub began: Timestamp,
    /// The conclusion so far.
    pub verdict: Verdict,
    /// The earlier specs that have served, the newest last. The first one is proven, and the others
    /// were replaced during their probation.
    pub fallbacks: Vec<Fallback>,
    /// How the version before the change answered probes. Once the change serves, it is how that one does.
    pub baseline: Option<Answer>,
    /// How long the containers of the earlier version lived, if they kept exiting.
    pub usual_life: Option<Duration>,
    /// The log index up to which exits are no evidence.
    pub dismissed: Version,
    /// The latest comparison with the earlier version.
    pub comparison: Option<Comparison>,
    /// Whether the judge has decided that the failed change stays in effect.
    pub stays: bool,
    /// If the change is a return, the version that it leaves.
    pub left: Option<LeftVersion>,
    /// Whether the change is a [`Retry`], so that its failure is final.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_second_try: bool,
}

/// The version that a return leaves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeftVersion {
    /// Its spec version.
    pub version: Version,
    /// Whether it has served, so that it is better than a version that does not start.
    pub has_served: bool,
    /// Why it was left, unless a user or another service was the reason.
    pub fault: Option<Fault>,
    /// Its chance of a second try.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
}

/// The second try of a version that has failed without the earlier one beside it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retry {
    /// The release that has brought the version, if any. It is tried again as a whole.
    pub release: Option<u64>,
    /// Whether the earlier version has failed too. The second try then begins as soon as that one serves.
    pub is_due: bool,
}

impl Judgment {
    /// Returns the chance of a second try that the version has which this return has left.
    #[must_use]
    pub fn retry(&self) -> Option<Retry> {
        self.left.as_ref()?.retry
    }

    /// Returns the spec versions that the record refers to.
    pub fn versions(&self) -> impl Iterator<Item = Version> {
        self.fallbacks.iter().map(|fallback| fallback.version).chain(self.left.as_ref().map(|left| left.version)).chain([self.target])
    }
}

/// A spec to which a service can return.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fallback {
    /// Its version. The state keeps the spec while a judgment refers to it.
    pub version: Version,
    /// The number of its revision.
    pub revision: u64,
    /// The release whose probation it had not finished, if any.
    pub release: Option<u64>,
}

/// The conclusion about a change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Verdict {
    /// It does not serve yet.
    #[default]
    Waiting,
    /// It serves, and is on probation.
    Observing {
        /// When it began to serve.
        since: Timestamp,
        /// The end of the probation.
        until: Timestamp,
    },
    /// It serves, and is no longer watched.
    Proven,
    /// It does not work.
    Failed(Fault),
}

impl Verdict {
    /// Returns whether the change has served and has not failed since.
    #[must_use]
    pub fn serves(&self) -> bool {
        matches!(self, Self::Observing { .. } | Self::Proven)
    }

    /// Returns why the change has failed.
    #[must_use]
    pub fn fault(&self) -> Option<&Fault> {
        match self {
            Self::Failed(fault) => Some(fault),
            Self::Waiting | Self::Observing { .. } | Self::Proven => None,
        }
    }
}

/// Why a change has failed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The stage in which it was found.
    pub kind: FaultKind,
    /// The description. It reaches notifications, so it has no output of a container.
    pub reason: String,
    /// The last output of the container that showed the fault.
    pub output: String,
}

/// How a fault was found, which decides what may follow from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum FaultKind {
    /// The new version has never served.
    #[default]
    Start,
    /// It has served, and has failed during its probation.
    Probation,
    /// Its canaries have failed their analysis.
    Analysis,
    /// A host or a dependency keeps it from working, or the earlier version fails too. The version is not to blame.
    Interruption,
}

/// A run of the earlier version beside the new one, which shows whether a failure is the new one's fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Comparison {
    /// When it began.
    pub since: Timestamp,
    /// The log index at that time.
    pub index: Version,
    /// When it ends, or has ended.
    pub until: Timestamp,
    /// Its state.
    pub state: ComparisonState,
    /// Whether a replica had failed to start before it began. Only then does it show that the version cannot start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_start: bool,
}

/// The state of a [`Comparison`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ComparisonState {
    /// Both versions are running or starting.
    Running,
    /// No host could start the earlier version, so the new one is judged alone.
    Impossible,
    /// The new version was no worse.
    NoDifference,
    /// The earlier version has failed too.
    EarlierFailed,
    /// The new version is judged alone, and a container that had failed was replaced to see whether that helps.
    Restarted,
}

/// The image that has last run with write access to some data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Writer {
    /// The image.
    pub image: String,
    /// The image that it has replaced, and when the last container of that one ended, on the
    /// clock of the data's node. If no file is newer, the data is still as that image left it.
    pub replaced: Option<(String, Timestamp)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_path_cannot_add_to_the_request() {
        assert_eq!("/up?full=1".parse(), Ok(ProbePath::Path("/up?full=1".to_owned())));
        for text in ["up", "", "/a b", "/a\r\nX: y", "/é", "http://other/", &"/a".repeat(600)] {
            assert!(text.parse::<ProbePath>().is_err(), "{text}");
            assert!(ReleasePolicy { probe: ProbePath::Path(text.to_owned()), ..ReleasePolicy::default() }.check().is_err(), "{text}");
        }
    }

    #[test]
    fn a_new_policy_keeps_the_settings_that_differ_from_swarms_defaults() {
        let mut spec = ServiceSpec::default();
        (spec.update.failure_action, spec.update.parallelism) = (FailureAction::Continue, 3);
        assert!(spec.release_policy_mut().has_own_parallelism);
        assert_eq!((spec.update.order, spec.update.failure_action), (UpdateOrder::StartFirst, FailureAction::Continue));
        spec.update.order = UpdateOrder::StopFirst;
        spec.release_policy_mut();
        assert_eq!(spec.update.order, UpdateOrder::StopFirst);
    }
}
