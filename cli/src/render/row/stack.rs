//! Rows of `stack ls`, `history` and `env ls`.

use cluster_api::pb;
use cluster_client::releases::ReleaseView;
use cluster_client::rfc3339;
use cluster_client::variables::VariableView;
use cluster_types::Timestamp;
use serde_json::{Value, json};

use super::{Row, short_id};
use crate::render::age;

/// A stack in a list.
pub(crate) struct StackRow {
    pub(crate) name: String,
    /// The number of services.
    pub(crate) services: usize,
    /// The latest release.
    pub(crate) release: Option<ReleaseView>,
    pub(crate) preview: Option<pb::Preview>,
}

impl Row for StackRow {
    const HEADINGS: &'static [&'static str] = &["NAME", "SERVICES", "RELEASE", "PREVIEW"];
    const OPTIONAL: &'static [&'static str] = &["RELEASE", "PREVIEW"];

    fn id(&self) -> String {
        self.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let release = self.release.as_ref().map(|it| format!("{} {}", it.content.number, it.content.state));
        let preview = self.preview.as_ref().map(|preview| match preview.is_closing {
            true => format!("of {}, being removed", preview.project),
            false => format!(
                "of {}, expires in {}",
                preview.project,
                age::humanize(Timestamp(preview.expires_ms).since(age::now())).to_lowercase()
            ),
        });
        vec![self.name.clone(), self.services.to_string(), release.unwrap_or_default(), preview.unwrap_or_default()]
    }

    fn json(&self) -> Value {
        let mut row = json!({ "Name": self.name, "Services": self.services.to_string(), "Orchestrator": "Swarm" });
        row["Release"] = self.release.as_ref().map(ReleaseView::to_json).into();
        row["Preview"] =
            self.preview.as_ref().map(|it| json!({ "Project": it.project, "ExpiresAt": rfc3339(Timestamp(it.expires_ms)) })).into();
        row
    }
}

/// A release in the history of a stack.
pub(crate) struct ReleaseRow {
    pub(crate) release: ReleaseView,
    /// Whether the stack runs this release.
    pub(crate) is_current: bool,
}

impl Row for ReleaseRow {
    const HEADINGS: &'static [&'static str] = &["RELEASE", "WHEN", "BY", "COMMIT", "CHANGE", "RESULT", "MESSAGE"];
    const OPTIONAL: &'static [&'static str] = &["COMMIT", "MESSAGE"];
    const ELASTIC: &'static str = "MESSAGE";

    fn id(&self) -> String {
        self.release.content.number.to_string()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let ReleaseView { created, author, content } = &self.release;
        let (commit, mark) = content.commit.strip_suffix("-dirty").map_or((content.commit.as_str(), ""), |commit| (commit, "-dirty"));
        vec![
            format!("{}{}", content.number, if self.is_current { " *" } else { "" }),
            age::ago(*created, age::now()),
            author.by.clone(),
            short_id(commit, no_trunc) + mark,
            content.origin.clone(),
            if content.service.is_empty() { content.state.clone() } else { format!("{} ({})", content.state, content.service) },
            author.message.lines().collect::<Vec<_>>().join("; "),
        ]
    }

    fn json(&self) -> Value {
        let mut row = self.release.to_json();
        row["Current"] = self.is_current.into();
        row
    }
}

impl Row for VariableView {
    const HEADINGS: &'static [&'static str] = &["NAME", "VALUE", "UPDATED", "BY", "SERVICES"];
    const ELASTIC: &'static str = "VALUE";

    fn id(&self) -> String {
        self.0.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let variable = &self.0;
        let user = |(name, version): (&String, &u64)| {
            if *version == variable.version { name.clone() } else { format!("{name} (an earlier value)") }
        };
        let mut users = Vec::from_iter(variable.services.iter().map(user));
        users.sort();
        let value = variable.value.clone().unwrap_or_else(|| if variable.is_empty { "(empty)" } else { "(secret)" }.to_owned());
        let (updated, by) = (age::ago(Timestamp(variable.updated_ms), age::now()), variable.author.clone().unwrap_or_default().by);
        vec![variable.name.clone(), value, updated, by, users.join(", ")]
    }

    fn json(&self) -> Value {
        self.to_json()
    }
}
