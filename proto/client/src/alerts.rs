//! Problems, alerts, notification channels and silences, and their JSON.

use std::collections::BTreeMap;

use cluster_api::{FieldError, pb};
use cluster_types::Timestamp;
use serde_json::{Value, json};

use crate::{Client, Failure, Resource, rfc3339};

/// Returns what is wrong now.
pub async fn problems(client: &Client) -> Result<pb::ListProblemsResponse, Failure> {
    client.read(client.alerting().list_problems(pb::ListProblemsRequest {})).await
}

/// Renders a problem as JSON.
#[must_use]
pub fn problem_json(problem: &pb::Problem) -> Value {
    json!({
        "Severity": problem.severity,
        "Rule": problem.rule,
        "Kind": problem.kind,
        "Name": problem.name,
        "Summary": problem.summary,
        "Details": problem.details,
        "Output": problem.output,
        "Next": problem.next,
        "Affected": BTreeMap::from_iter(&problem.affected),
    })
}

macro_rules! view {
    ($view:ident, $noun:literal, $variant:ident($message:ident), $method:ident, $fix:literal) => {
        #[doc = concat!("One ", $noun, ", as the managers list it.")]
        #[derive(Debug, Clone, PartialEq)]
        pub struct $view {
            /// The ID.
            pub id: String,
            /// The name.
            pub name: String,
            /// Who created it, and why.
            pub author: pb::Author,
            /// The description.
            pub content: pb::$message,
        }

        impl TryFrom<pb::Named> for $view {
            type Error = FieldError;

            fn try_from(named: pb::Named) -> Result<Self, FieldError> {
                let Some(pb::named::Content::$variant(content)) = named.content else {
                    return Err(FieldError::new("content", "has the wrong type"));
                };
                Ok(Self { id: named.id, name: named.name, author: named.author.unwrap_or_default(), content })
            }
        }

        impl Resource for $view {
            type Message = pb::Named;
            const NOUN: &'static str = $noun;
            const FIX: &'static str = $fix;

            async fn page(client: &Client, reference: String, page_token: String) -> Result<(Vec<pb::Named>, String), Failure> {
                let page = client.read(client.alerting().$method(pb::ListNamedRequest { reference, page_token })).await?;
                Ok((page.items, page.next_page_token))
            }

            fn name(&self) -> &str {
                &self.name
            }
        }
    };
}

view!(AlertView, "alert", Alert(Alert), list_alerts, "list alerts: cluster alerts");
view!(ChannelView, "channel", Channel(NotificationChannel), list_channels, "list channels: cluster notify ls");
view!(SilenceView, "silence", Silence(Silence), list_silences, "list silences: cluster alerts silences");

fn time(ms: u64) -> String {
    rfc3339(Timestamp(ms))
}

impl AlertView {
    /// Returns the problem.
    #[must_use]
    pub fn problem(&self) -> pb::Problem {
        self.content.problem.clone().unwrap_or_default()
    }

    /// Returns `open`, `silenced` or `resolved`.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match (self.content.resolved_ms, self.content.is_silenced) {
            (Some(_), _) => "resolved",
            (None, true) => "silenced",
            (None, false) => "open",
        }
    }

    /// Renders the alert as JSON, with the keys of its problem.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut object = problem_json(&self.problem());
        object["ID"] = json!(self.id);
        object["State"] = json!(self.state());
        object["OpenedAt"] = json!(time(self.content.opened_ms));
        object["ResolvedAt"] = json!(self.content.resolved_ms.map(time));
        object["Undelivered"] = json!(self.content.undelivered);
        object
    }
}

/// Returns the names of the channels that receive alerts. Returns `None` if there may be such channels, but a token
/// for some stacks sees none of them.
pub async fn receivers(client: &Client) -> Result<Option<Vec<String>>, Failure> {
    let channels = client.all::<ChannelView>().await?.into_iter();
    let names = Vec::from_iter(channels.filter(|channel| channel.content.events != ["deploy"]).map(|channel| channel.name));
    let is_unknown = names.is_empty() && crate::settings::fetch(client).await?.limits.is_some_and(|limits| !limits.stacks.is_empty());
    Ok((!is_unknown).then_some(names))
}

impl ChannelView {
    /// Renders the channel as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "ID": self.id,
            "Name": self.name,
            "Type": self.content.kind,
            "Host": self.content.host,
            "MinSeverity": self.content.min_severity,
            "IncludeOutput": self.content.includes_output,
            "Stacks": self.content.stacks,
            "Events": self.content.events,
            "Error": self.content.failure,
            "FailingSince": self.content.failing_since_ms.map(time),
        })
    }
}

impl SilenceView {
    /// Renders the silence as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "ID": self.id,
            "Target": self.content.target,
            "Rule": self.content.rule,
            "ExpiresAt": time(self.content.until_ms),
            "Author": self.author.by,
            "Message": self.author.message,
        })
    }
}
