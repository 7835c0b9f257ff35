//! Converts the project's secrets and configs, and their mounts in containers.

use cluster_types::{FileKind, FileMount};

use super::{Converter, LocalEntry, StackFile};
use crate::model::{FileReference, Project, Secret, Service, StringMap};

/// The fields that secrets and configs have in common.
struct FileDefinition<'a> {
    kind: FileKind,
    key: &'a str,
    name: &'a str,
    labels: &'a StringMap,
    template: &'a str,
    file: &'a str,
    content: Option<&'a str>,
}

/// Returns whether only builds use a secret. Such a secret is not stored in the cluster.
fn is_build_only(project: &Project, key: &str) -> bool {
    let names = |references: &[FileReference]| references.iter().any(|reference| reference.source == key);
    let in_build = |service: &Service| service.build.as_ref().is_some_and(|build| names(&build.secrets));
    project.services.values().any(in_build) && !project.services.values().any(|service| names(&service.secrets))
}

impl Converter<'_> {
    /// Reads all secrets and configs that are not external.
    pub(super) fn secrets_and_configs(&mut self) {
        let (project, stored) = (&self.loaded.project, &self.loaded.stored);
        let is_written = |secret: &Secret| !secret.external && stored.secret_of(&secret.environment).is_none();
        let secrets =
            project.secrets.iter().filter(|(key, secret)| is_written(secret) && !is_build_only(project, key)).map(|(key, secret)| {
                FileDefinition {
                    kind: FileKind::Secret,
                    key,
                    name: &secret.name,
                    labels: &secret.labels,
                    template: &secret.template_driver,
                    file: &secret.file,
                    content: secret.content.as_deref(),
                }
            });
        let configs = project.configs.iter().filter(|(_, config)| !config.external).map(|(key, config)| FileDefinition {
            kind: FileKind::Config,
            key,
            name: &config.name,
            labels: &config.labels,
            template: &config.template_driver,
            file: &config.file,
            content: Some(config.content.as_str()).filter(|content| !content.is_empty()),
        });
        for source in secrets.chain(configs) {
            self.add_file(&source);
        }
    }

    fn add_file(&mut self, source: &FileDefinition<'_>) {
        let path = format!("{}s.{}", source.kind.noun(), source.key);
        let Some(data) = self.content(&path, source.file, source.content) else { return };
        if data.is_empty() && source.kind == FileKind::Secret {
            return self.error(&path, format!("the {} is empty", source.kind.noun()), "");
        }
        self.check_size(&path, source.kind, data.len());
        self.stack.values.push(StackFile {
            kind: source.kind,
            name: source.name.to_owned(),
            labels: source.labels.clone(),
            is_template: !source.template.is_empty(),
            data,
        });
    }

    /// Returns the content of a secret or config: `text` if given, otherwise the contents of
    /// `file`.
    pub(super) fn content(&mut self, path: &str, file: &str, text: Option<&str>) -> Option<Vec<u8>> {
        if let Some(text) = text {
            return Some(text.as_bytes().to_vec());
        }
        let (what, help) = match self.files.read_entry(file) {
            Ok(LocalEntry::File(data)) => return Some(data),
            Ok(LocalEntry::Missing) => (format!("file not found: {file}"), ""),
            Ok(LocalEntry::Directory) => (format!("{file} is a directory"), "use the path of a file"),
            Err(why) => (format!("cannot read {file}: {why}"), ""),
        };
        self.error(path, what, help);
        None
    }

    /// Reports content that exceeds the size limit. The managers enforce the same limit, but
    /// checking it here fails the deploy before anything has been written.
    pub(super) fn check_size(&mut self, path: &str, kind: FileKind, bytes: usize) {
        if bytes > kind.max_bytes() {
            let most = kind.max_bytes() >> 10;
            self.error(
                path,
                format!("{} KiB is too large for a {}", bytes.div_ceil(1024), kind.noun()),
                &format!("the limit is {most} KiB"),
            );
        }
    }

    /// Converts a service's reference to a secret or config into a mount.
    pub(super) fn file_mount(&mut self, path: &str, kind: FileKind, reference: &FileReference) -> Option<FileMount> {
        let project = &self.loaded.project;
        let name = match kind {
            FileKind::Secret => project
                .secrets
                .get(&reference.source)
                .map(|it| self.loaded.stored.secret_of(&it.environment).unwrap_or_else(|| it.name.clone())),
            FileKind::Config => project.configs.get(&reference.source).map(|config| config.name.clone()),
        }?;
        let target = if reference.target.is_empty() { &reference.source } else { &reference.target };
        let mut mount = FileMount::newest(kind, &name, target);
        for (what, text, id) in [("uid", &reference.uid, &mut mount.uid), ("gid", &reference.gid, &mut mount.gid)] {
            match text.parse() {
                Ok(number) => *id = number,
                Err(_) if text.is_empty() => {}
                Err(_) => self.error(path, format!("the {what} {text} is not a number"), "use a numeric ID"),
            }
        }
        mount.mode = reference.mode.map_or(mount.mode, |mode| mode.0);
        if mount.mode > 0o777 {
            self.note(
                path,
                format!("the mode {} gives the permissions {:04o}; an octal mode needs a leading zero", mount.mode, mount.mode & 0o777),
            );
            mount.mode &= 0o777;
        }
        Some(mount)
    }
}
