//! Finds and writes the secrets and configs of a stack whose content has changed.

use std::collections::BTreeMap;

use cluster_api::pb;
use cluster_compose::stack::{Stack, StackFile};
use cluster_types::{FileKind, STACK_LABEL};

use crate::{Client, Config, Failure, Secret, ServiceView, VersionedFileResource, VersionedFileView, call_with_timeout, request_id};

/// Returns the secrets and configs that are new or whose content has changed. Each is paired with a
/// flag that is true if the object already exists.
pub(super) async fn changed<'s>(
    client: &Client,
    stack: &'s Stack,
    deployed: &BTreeMap<String, ServiceView>,
) -> Result<Vec<(&'s StackFile, bool)>, Failure> {
    let known = [names::<Secret>(client).await?, names::<Config>(client).await?].concat();
    let mut changed = Vec::new();
    for value in &stack.values {
        let exists = known.contains(&(value.kind, value.name.clone()));
        if exists && is_deployed_upload(stack, deployed, value) {
            continue;
        }
        let request = pb::WriteValueRequest { plan_only: true, ..write_request(value, "") };
        if !exists || call_with_timeout(client.control().write_value(request)).await?.is_new {
            changed.push((value, exists));
        }
    }
    Ok(changed)
}

/// Returns whether a config holds local files that all its services already have. Its bytes may
/// differ all the same, because an archive includes modification times.
fn is_deployed_upload(stack: &Stack, deployed: &BTreeMap<String, ServiceView>, file: &StackFile) -> bool {
    let mut is_used = false;
    for spec in stack.services.iter().map(|service| &service.spec) {
        let (new, old) = (&spec.task.container, deployed.get(&spec.name).map(|view| &view.spec().task.container));
        for value in new.values.iter().filter(|value| (value.kind, &value.name) == (file.kind, &file.name)) {
            let uploads = new.upload(&value.target).zip(old.and_then(|old| old.upload(&value.target)));
            if uploads.is_none_or(|(new, old)| (&new.source, &new.digest) != (&old.source, &old.digest)) {
                return false;
            }
            is_used = true;
        }
    }
    is_used
}

async fn names<K: VersionedFileResource>(client: &Client) -> Result<Vec<(FileKind, String)>, Failure> {
    Ok(client.all::<VersionedFileView<K>>().await?.into_iter().map(|view| (K::KIND, view.named.name)).collect())
}

fn write_request(value: &StackFile, message: &str) -> pb::WriteValueRequest {
    pb::WriteValueRequest {
        kind: pb::ValueKind::from(value.kind).into(),
        reference: value.name.clone(),
        data: value.data.clone(),
        only_write: true,
        message: message.to_owned(),
        request_id: request_id(),
        plan_only: false,
    }
}

/// Creates a secret or config, or writes a new version. Services switch to the new version in the
/// deploy step.
pub(super) async fn write(client: &Client, stack: &str, value: &StackFile, is_there: bool, message: &str) -> Result<(), Failure> {
    if is_there {
        return call_with_timeout(client.control().write_value(write_request(value, message))).await.map(drop);
    }
    let mut labels = value.labels.clone();
    labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    let request = pb::CreateValueRequest {
        kind: pb::ValueKind::from(value.kind).into(),
        name: value.name.clone(),
        labels: labels.into_iter().collect(),
        data: value.data.clone(),
        is_template: value.is_template,
        request_id: request_id(),
    };
    call_with_timeout(client.control().create_value(request)).await.map(drop)
}
