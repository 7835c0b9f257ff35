//! The variables that the cluster stores for stacks.

use std::collections::BTreeMap;

use cluster_api::{FieldError, pb};
use cluster_compose::StoredVariables;
use cluster_types::Timestamp;
use cluster_types::release::Preview;
use serde_json::{Value, json};

use crate::releases::{self, StartedRelease};
use crate::{Client, Failure, request_id, rfc3339};

/// A variable, as the managers list it. Only a plain one has its value.
#[derive(Debug, Clone, PartialEq)]
pub struct VariableView(pub pb::Variable);

impl TryFrom<pb::Variable> for VariableView {
    type Error = FieldError;

    fn try_from(variable: pb::Variable) -> Result<Self, FieldError> {
        if variable.name.is_empty() { Err(FieldError::new("name", "is missing")) } else { Ok(Self(variable)) }
    }
}

impl VariableView {
    /// Renders the variable as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let variable = &self.0;
        json!({
            "Stack": variable.stack,
            "Name": variable.name,
            "Value": variable.value,
            "Secret": variable.value.is_none(),
            "Version": variable.version,
            "UpdatedAt": rfc3339(Timestamp(variable.updated_ms)),
            "By": variable.author.as_ref().map(|author| &author.by),
            "Services": BTreeMap::from_iter(&variable.services),
        })
    }
}

/// Lists the variables of a stack, or of all stacks if `stack` is empty.
pub async fn list(client: &Client, stack: &str) -> Result<Vec<VariableView>, Failure> {
    let call =
        |page_token| async move { client.stacks().list_variables(pb::ListVariablesRequest { stack: stack.to_owned(), page_token }).await };
    client.pages(call, |page: pb::ListVariablesResponse| (page.variables, page.next_page_token)).await
}

/// Returns the variables of all stacks, for loading a Compose file. That a value is empty is no secret, and
/// `${NAME:-default}` depends on it.
pub async fn for_loading(client: &Client) -> Result<BTreeMap<String, StoredVariables>, Failure> {
    let mut all: BTreeMap<String, StoredVariables> = BTreeMap::new();
    for VariableView(variable) in list(client, "").await? {
        all.entry(variable.stack).or_default().insert(variable.name, variable.value.or_else(|| variable.is_empty.then(String::new)));
    }
    Ok(all)
}

/// Sets and removes variables. Returns the response, and the release that updates the services that use them.
pub async fn set(client: &Client, request: pb::SetVariablesRequest) -> Result<(pb::SetVariablesResponse, StartedRelease), Failure> {
    let (started, request) =
        (StartedRelease::prepare(client, &request.stack).await?, pb::SetVariablesRequest { request_id: request_id(), ..request });
    let response = client.waiting_for_leader().repeat(|| async { client.stacks().set_variables(request.clone()).await }).await?;
    let number = response.rollout.as_ref().map_or(0, |rollout| rollout.release);
    Ok((response, started.with_number(number)))
}

/// Like [`set`], but returns the releases of the previews too, if the variables are those for previews.
pub async fn set_everywhere(
    client: &Client,
    request: pb::SetVariablesRequest,
) -> Result<(pb::SetVariablesResponse, Vec<StartedRelease>), Failure> {
    let last_number = async |stack: &str| releases::list(client, stack).await.map(|all| all.last().map_or(0, |last| last.content.number));
    let mut previews = Vec::new();
    for preview in releases::previews(client).await?.iter().filter(|it| Preview::variables_of(&it.content.project) == request.stack) {
        previews.push(StartedRelease::prepare(client, &preview.name).await?.with_number(last_number(&preview.name).await?));
    }
    let (response, own) = set(client, request).await?;
    let mut started = vec![own];
    for preview in previews {
        let number = last_number(&preview.stack).await?;
        started.extend((number > preview.number).then(|| preview.with_number(number)));
    }
    Ok((response, started))
}
