//! The flags that describe the release of a deploy: its commit, the stack whose images it takes, and whether it
//! is a preview.

use std::process::{Command, Stdio};
use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::releases::preview_name;

use super::selection::Application;
use crate::print;
use crate::target::env_var;

const DEFAULT_LIFE: Duration = Duration::from_secs(3 * 24 * 60 * 60);
const MAX_SUBJECT_CHARACTERS: usize = 100;

/// The flags that `deploy` and `plan` share.
#[derive(Debug, Default, Args)]
pub(crate) struct ReleaseFlags {
    /// Use the exact images that another stack runs, or those of one of its releases, instead of building
    #[arg(long, value_name = "STACK[@RELEASE]", value_parser = parse_source)]
    from: Option<pb::ReleaseSource>,
    /// Deploy a temporary copy under this name, with its own volumes and host names
    #[arg(long, value_name = "NAME", allow_hyphen_values = true, value_parser = clap::builder::NonEmptyStringValueParser::new(), help_heading = "Previews")]
    preview: Option<String>,
    /// Remove the preview with its data this long after its last deploy [default: 3d]
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration, requires = "preview", help_heading = "Previews")]
    ttl: Option<Duration>,
    /// Serve the preview at NAME.DOMAIN [default: NAME in front of the host name of each route]
    #[arg(long, value_name = "DOMAIN", requires = "preview", help_heading = "Previews")]
    domain: Option<String>,
    /// Let its containers sleep after this long without traffic, or off [default: 5m]
    #[arg(long, value_name = "DURATION", requires = "preview", help_heading = "Previews")]
    sleep_after: Option<String>,
}

fn parse_source(text: &str) -> Result<pb::ReleaseSource, String> {
    let wrong = || "expected STACK or STACK@RELEASE, such as staging@41".to_owned();
    let (stack, number) = match text.split_once('@') {
        Some((stack, number)) => (stack, number.parse().ok().filter(|number| *number > 0).ok_or_else(wrong)?),
        None => (text, 0),
    };
    if stack.is_empty() { Err(wrong()) } else { Ok(pb::ReleaseSource { stack: stack.to_owned(), number }) }
}

/// Returns the stack of the preview that a user has named, and says so if its name differs.
pub(crate) fn stack_of_preview(text: &str) -> String {
    let name = preview_name(text);
    if name != text {
        print::status(&format!("note: the preview has the name {name}"));
    }
    name
}

impl ReleaseFlags {
    /// Returns the stack name of the preview, if there is one.
    pub(crate) fn preview_stack(&self) -> Option<String> {
        self.preview.as_deref().map(stack_of_preview)
    }

    /// Returns whether the images come from another stack.
    pub(crate) fn promotes(&self) -> bool {
        self.from.is_some()
    }

    /// Returns the options for the managers, without a commit.
    pub(crate) fn options(&self, application: &Application) -> pb::ReleaseOptions {
        let preview = application.stack.preview_of.clone().filter(|_| self.preview.is_some()).map(|project| pb::PreviewOptions {
            project,
            life_ms: self.ttl.unwrap_or(DEFAULT_LIFE).as_millis().try_into().unwrap_or(u64::MAX),
            domain: self.domain.as_deref().unwrap_or_default().trim_start_matches("*.").to_ascii_lowercase(),
            sleep_after: self.sleep_after.clone().unwrap_or_else(|| "5m".to_owned()),
        });
        pb::ReleaseOptions {
            source: self.from.clone(),
            preview,
            public_variables: application.commonly_public_variables(),
            inputs: Some(application.inputs.clone().into()),
            ..Default::default()
        }
    }
}

/// Returns the commit that a directory has checked out, and its subject. With uncommitted changes, the commit is
/// marked and has no subject.
pub(crate) fn commit_of(directory: &str) -> (String, String) {
    let git = |arguments: &[&str]| {
        let mut command = Command::new("git");
        command.args(["-C", directory, "-c", "core.fsmonitor=false", "--no-optional-locks"]).args(arguments);
        let output = command.stdin(Stdio::null()).stderr(Stdio::null()).output().ok().filter(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let head = (!directory.is_empty()).then(|| git(&["log", "-1", "--no-show-signature", "--format=%H %s"])).flatten();
    let Some(head) = head else {
        let of_pipeline = env_var("GITHUB_SHA").or_else(|| env_var("CI_COMMIT_SHA")).filter(|_| !directory.is_empty());
        return (of_pipeline.unwrap_or_default(), String::new());
    };
    let (commit, subject) = head.split_once(' ').unwrap_or((&head, ""));
    match git(&["status", "--porcelain", "--untracked-files=no"]).is_none_or(|changes| changes.is_empty()) {
        true => (commit.to_owned(), subject.chars().take(MAX_SUBJECT_CHARACTERS).collect()),
        false => (format!("{commit}-dirty"), String::new()),
    }
}
