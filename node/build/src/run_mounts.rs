//! Translates `RUN --mount` options into the mounts, files and environment variables of the
//! command's container.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_dockerfile::{Ownership, RunMount, RunMountKind as What, Secret, Sharing};
use cluster_runtime::LayerSubtree;
use cluster_types::{FileKind, FileMount, MountKind, Payload, VolumeMount};

use crate::caches::{CacheGuard, CacheMounts};
use crate::copy::{self, SourceTree};

/// The minimum length of a secret that is redacted from the output. A shorter secret would match
/// unrelated text.
const MIN_REDACTED_BYTES: usize = 4;

/// The resolved mounts of one `RUN` command. It holds their sources and cache locks while the
/// command runs.
#[derive(Default)]
pub(crate) struct RunMounts {
    pub(crate) mounts: Vec<cluster_types::Mount>,
    /// The contents of the volumes in `mounts`, by target.
    pub(crate) trees: BTreeMap<String, LayerSubtree>,
    pub(crate) files: Vec<(FileMount, Payload)>,
    /// Secrets passed as environment variables, as `NAME=value`.
    pub(crate) variables: Vec<Payload>,
    /// The strings to redact from the output.
    hidden: Vec<String>,
    sources: Vec<SourceTree>,
    caches: BTreeMap<String, CacheGuard>,
}

impl RunMounts {
    /// Resolves a command's mounts. Each is paired with its source tree, if it has one.
    pub(crate) async fn new(
        mounts: Vec<(&RunMount, Option<SourceTree>)>,
        caches: &CacheMounts,
        secrets: &BTreeMap<String, Payload>,
    ) -> Result<Self, String> {
        let mut mounted = Self { caches: acquire_caches(&mounts, caches).await, ..Self::default() };
        for (mount, source) in mounts {
            let target = mount.target.clone().unwrap_or_default();
            match &mount.what {
                What::Secret(secret) => mounted.secret(secret, mount.target.as_deref(), secrets)?,
                What::Tmpfs(size) => {
                    let size = size.map(|size| format!(",size={size}")).unwrap_or_default();
                    let options = [("type", "tmpfs".to_owned()), ("device", "tmpfs".to_owned()), ("o", format!("mode=1777{size}"))];
                    let options = options.map(|(key, value)| (key.to_owned(), value)).into();
                    mounted.mount(target, mount.read_only, MountKind::Volume(VolumeMount { options, ..VolumeMount::default() }));
                }
                What::Bind(files) => {
                    source.as_ref().map(|source| source.open(&files.source)).transpose()?;
                    let layers = source.as_ref().map(|source| source.layers.clone()).unwrap_or_default();
                    mounted.trees.insert(target.clone(), LayerSubtree { layers, source: files.source.clone() });
                    mounted.sources.extend(source);
                    mounted.mount(target, mount.read_only, MountKind::Volume(VolumeMount::default()));
                }
                What::Cache(id, _, files, owned) => {
                    let from = files.as_ref().map_or("/", |files| files.source.as_str());
                    let fill = |directory: &Path| source.map_or(Ok(()), |source| copy::populate(&source, from, directory));
                    let data = mounted.caches.get(id).map(|cache| cache.data(id, *owned, fill)).transpose()?.unwrap_or_default();
                    mounted.mount(target, mount.read_only, MountKind::Bind { source: data.to_string_lossy().into_owned() });
                }
            }
        }
        Ok(mounted)
    }

    fn mount(&mut self, target: String, read_only: bool, kind: MountKind) {
        let sharing = cluster_types::MountSharing { relabel: Some(cluster_types::Relabel::Shared), ..Default::default() };
        self.mounts.push(cluster_types::Mount { kind, target, read_only, sharing });
    }

    fn secret(&mut self, secret: &Secret, target: Option<&str>, secrets: &BTreeMap<String, Payload>) -> Result<(), String> {
        let Some(content) = secrets.get(&secret.id) else {
            let fix = format!("build with --secret id={},src=FILE", secret.id);
            return if secret.is_required { Err(format!("the secret {} is missing: {fix}", secret.id)) } else { Ok(()) };
        };
        if let Some(name) = &secret.variable {
            self.variables.push([name.as_bytes(), b"=", content.bytes()].concat().into());
        }
        let Ownership { mode, uid, gid } = secret.owned;
        let file = |target| FileMount { mode, uid, gid, ..FileMount::newest(FileKind::Secret, &secret.id, target) };
        self.files.extend(target.map(|target| (file(target), content.clone())));
        let text = String::from_utf8_lossy(content.bytes());
        self.hidden.extend(text.lines().map(str::trim).filter(|line| line.len() >= MIN_REDACTED_BYTES).map(str::to_owned));
        Ok(())
    }

    /// Returns all mount targets.
    pub(crate) fn targets(&self) -> impl Iterator<Item = &str> {
        let files = self.files.iter().map(|(file, _)| file.target.as_str());
        self.mounts.iter().map(|mount| mount.target.as_str()).chain(files)
    }

    /// Replaces the secrets in a line with `***`.
    pub(crate) fn redact(&self, line: String) -> String {
        self.hidden.iter().fold(line, |line, secret| if line.contains(secret) { line.replace(secret, "***") } else { line })
    }
}

/// Locks each cache once, in a fixed order, so that commands cannot deadlock.
async fn acquire_caches(mounts: &[(&RunMount, Option<SourceTree>)], caches: &CacheMounts) -> BTreeMap<String, CacheGuard> {
    let mut wanted: BTreeMap<&String, Sharing> = BTreeMap::new();
    for (mount, _) in mounts {
        if let What::Cache(id, sharing, ..) = &mount.what {
            let strictest = wanted.entry(id).or_insert(*sharing);
            *strictest = (*strictest).max(*sharing);
        }
    }
    let mut borrowed = BTreeMap::new();
    for (id, sharing) in wanted {
        borrowed.insert(id.clone(), caches.acquire(id, sharing).await);
    }
    borrowed
}
