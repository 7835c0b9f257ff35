//! The releases, previews and variables of stacks.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, Query};
use cluster_api::pb;
use cluster_client::releases::{self, Derivation, Masked};
use cluster_client::{Client, Failure, rfc3339, variables};
use cluster_types::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::actions::{MESSAGE, send_lines};
use super::error::JsonResult;
use super::socket::Output;
use super::{User, plan};
use crate::render::row::{ReleaseRow, Row as _};

/// Returns for each stack its latest release, the release that it runs, and whether it is a preview.
pub(super) async fn summaries(client: &Client) -> Result<Value, Failure> {
    let (latest, previews) = tokio::try_join!(releases::list(client, ""), releases::previews(client))?;
    let mut stacks = BTreeMap::<String, Value>::new();
    for release in latest {
        let (name, mut current) = (&release.content.stack, Some(release.to_json()));
        if release.content.has_returned {
            let all = releases::list(client, name).await?;
            let number = releases::current(&all);
            current = all.iter().find(|it| Some(it.content.number) == number).map(|it| it.to_json());
        }
        stacks.insert(name.clone(), json!({ "Latest": release.to_json(), "Current": current }));
    }
    for preview in previews {
        let pb::Preview { project, expires_ms, is_closing } = preview.content;
        stacks.entry(preview.name).or_default()["Preview"] =
            json!({ "Project": project, "ExpiresAt": rfc3339(Timestamp(expires_ms)), "IsClosing": is_closing });
    }
    Ok(json!(stacks))
}

/// Returns the releases of a stack, the newest first.
pub(super) async fn history(client: &Client, stack: &str) -> Result<Value, Failure> {
    let all = releases::list(client, stack).await?;
    let current = releases::current(&all);
    Ok(all.into_iter().rev().map(|release| ReleaseRow { is_current: current == Some(release.content.number), release }.json()).collect())
}

/// Two releases. The number 0 stands for the state before `to`.
#[derive(Deserialize)]
pub(super) struct Comparison {
    from: u64,
    to: u64,
}

pub(super) async fn compare(user: User, Path(stack): Path<String>, Query(Comparison { from, to }): Query<Comparison>) -> JsonResult {
    Ok(Json(plan::steps(&releases::compare(&user.reader(), &stack, (from, to), Masked::All).await?)))
}

/// Sends the plan of a rollback or promotion, or starts the release if the user has `approved` that plan.
pub(super) async fn derive(client: &Client, stack: &str, how: Derivation, approved: Option<Value>, output: &Output) -> Result<(), Failure> {
    let planned = how.plan(client, stack, Masked::All).await?;
    if plan::is_approved(&planned, approved, output).await? {
        how.apply(client, stack, &planned, MESSAGE).await?;
    }
    Ok(())
}

/// Changes variables, and says which of them have no effect yet.
pub(super) async fn set_variables(client: &Client, request: pb::SetVariablesRequest, output: &Output) -> Result<(), Failure> {
    let (response, _) = variables::set(client, pb::SetVariablesRequest { message: MESSAGE.to_owned(), ..request }).await?;
    send_lines(output, response.unused.iter().map(|name| format!("The next deploy applies {name}.")).collect()).await;
    Ok(())
}
