//! Finds and writes the secrets and configs of a stack whose content has changed.

use std::collections::BTreeSet;

use cluster_api::pb;
use cluster_compose::stack::{Stack, StackFile};
use cluster_types::{FileKind, STACK_LABEL};

use super::{DeployEvent, DeployObserver};
use crate::{Client, Config, Failure, Secret, VersionedFileResource, VersionedFileView, VolumeView, call_with_timeout, request_id};

/// Returns the secrets and configs that are new or whose content has changed. Each is paired with a
/// flag that is true if the object already exists.
pub(super) async fn changed<'s>(
    client: &Client,
    stack: &'s Stack,
    observer: DeployObserver<'_>,
) -> Result<Vec<(&'s StackFile, bool)>, Failure> {
    let known = [names::<Secret>(client).await?, names::<Config>(client).await?].concat();
    let volumes: BTreeSet<String> = client.all::<VolumeView>().await?.into_iter().map(|view| view.named.name).collect();
    let (mut changed, mut kept) = (Vec::new(), BTreeSet::new());
    for value in &stack.values {
        let is_there = known.contains(&(value.kind, value.name.clone()));
        let ask = pb::WriteValueRequest { plan_only: true, ..write_request(value, "") };
        if is_there && !call_with_timeout(client.control().write_value(ask)).await?.is_new {
            continue;
        }
        let volume = value.volume.as_ref().filter(|volume| volumes.contains(*volume));
        kept.extend(volume);
        if volume.is_none() || !is_there {
            changed.push((value, is_there));
        }
    }
    kept.into_iter().for_each(|volume| observer(DeployEvent::VolumeNotInitialized(volume)));
    Ok(changed)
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
