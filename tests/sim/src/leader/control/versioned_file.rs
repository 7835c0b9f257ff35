//! Models the manager's API for secrets and configs.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Change, FileKind, IdStream, Meta, Named, NamedContent, NamedId, NamedStep, Object, ObjectKey, RequestId, ServiceSpec, ServiceStep,
    VersionedFile,
};

use super::author;
use crate::client::FileAction;

/// Returns the spec with the ids and versions of its secrets and configs filled in.
pub(crate) fn resolved(view: &View, spec: &ServiceSpec) -> Result<ServiceSpec, String> {
    let mut spec = spec.clone();
    for mount in &mut spec.task.container.values {
        let is_named = mount.object == NamedId::from_bits(0);
        let found = if is_named { view.named_by_name(mount.kind.into(), &mount.name) } else { view.named(mount.object) };
        let found = found.ok_or_else(|| format!("there is no {} {}", mount.kind.noun(), mount.name))?;
        mount.object = found.id;
        mount.number = if mount.number == 0 { found.latest_version() } else { mount.number };
    }
    Ok(spec)
}

pub(crate) fn changes(view: &View, (kind, name): (FileKind, &str), action: &FileAction, key: RequestId) -> Result<Vec<Change>, String> {
    let write = |number, data: &str| NamedStep::Write { number, author: author(), data: data.as_bytes().to_vec().into() };
    if let FileAction::Create(data) = action {
        let id = IdStream::new(0, key.bits()).next_id();
        let content = NamedContent::Value(VersionedFile { kind, is_template: data.contains("{{"), versions: Vec::new() });
        let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels: BTreeMap::new(), author: author(), content };
        return Ok(vec![Change::Create(Object::Named(Arc::new(named))), Change::Named(id, write(1, data))]);
    }
    let missing = view.request(key).map(|_| Vec::new());
    let Some(named) = view.named_by_name(kind.into(), name) else { return missing.ok_or_else(|| format!("there is no {name}")) };
    Ok(match action {
        FileAction::Create(_) => Vec::new(),
        FileAction::Write(data, _) => vec![Change::Named(named.id, write(named.latest_version() + 1, data))],
        FileAction::Renew => renewals(view, named),
        FileAction::Remove => vec![Change::Remove { key: ObjectKey::Named(named.id), expect: None }],
    })
}

/// Returns the changes that update every service to the latest version.
fn renewals(view: &View, named: &Named) -> Vec<Change> {
    let (object, number) = (named.id, named.latest_version());
    let has_other = |spec: &ServiceSpec| spec.task.container.values.iter().any(|mount| mount.object == object && mount.number != number);
    let behind = view.services().filter(|service| has_other(&service.spec));
    behind.map(|service| Change::Service(service.id, ServiceStep::Renew { object, number, author: author() })).collect()
}
