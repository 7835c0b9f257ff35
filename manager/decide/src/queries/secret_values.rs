//! The secret values that a response must not contain.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::release::Preview;
use cluster_types::variable::PLAIN_LABEL;
use cluster_types::{FileKind, FileMount};

use super::releases;

/// One version of a secret variable.
pub struct SecretVariable<'v> {
    /// The variable's name.
    pub name: &'v str,
    /// The value in this version.
    pub value: &'v str,
    /// The mount that gives a container this version.
    pub mount: FileMount,
}

/// Returns the kept versions of the secret variables that a stack can use. An empty value is no secret.
#[must_use]
pub fn variables_of<'v>(view: &'v View, stack: &str) -> Vec<SecretVariable<'v>> {
    let owner = releases::preview(view, stack).map_or_else(|| stack.to_owned(), |(_, preview)| Preview::variables_of(&preview.project));
    let mut found = Vec::new();
    for named in view.named_of(FileKind::Secret.into(), "").filter(|named| !named.labels.contains_key(PLAIN_LABEL)) {
        let Some(((_, name), file)) = named.variable().filter(|(stack, _)| *stack == owner).zip(named.content.values()) else { continue };
        for version in file.versions.iter().rev() {
            let value = std::str::from_utf8(version.data.bytes()).unwrap_or_default();
            let mount = FileMount { object: named.id, number: version.number, ..FileMount::of_variable(&owner, name) };
            found.extend((!value.is_empty()).then_some(SecretVariable { name, value, mount }));
        }
    }
    found
}

/// Returns the contents of the secrets that the services with these names mount in any revision or release.
#[must_use]
pub fn of_services<'v>(view: &'v View, names: &BTreeSet<&str>) -> BTreeSet<&'v [u8]> {
    let specs = view.specs().chain(view.releases().flat_map(|(_, release)| release.specs()));
    let mounts = specs.filter(|spec| names.contains(spec.name.as_str())).flat_map(|spec| &spec.task.container.values);
    let content = |mount: &FileMount| Some(view.named(mount.object)?.content.values()?.version(mount.number)?.data.bytes());
    mounts.filter(|mount| mount.kind == FileKind::Secret && !mount.fills).filter_map(content).collect()
}
