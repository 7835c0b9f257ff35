//! Applies the steps of releases, and finds the releases of a stack. Called by [`crate::apply`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::release::{ChangedService, KeptConfig, Release, ReleaseStep};
use cluster_types::{Event, Named, NamedContent, NamedId, NamedKind, ObjectKey, Rejection, ServiceSpec, stack_of};

use crate::table::Stamp;
use crate::{State, View};

impl State {
    /// Returns the releases of all stacks.
    pub(crate) fn releases(&self) -> impl Iterator<Item = &Release> {
        let ids = self.named.index().range((NamedKind::Release, String::new())..(NamedKind::Preview, String::new()));
        ids.filter_map(|id| self.named.get(id)?.content.release())
    }

    /// Applies one step to a release.
    pub(crate) fn step_release(&mut self, stamp: Stamp, id: NamedId, step: &ReleaseStep) -> Result<Option<Event>, Rejection> {
        let key = ObjectKey::Named(id);
        let refusal = || Rejection::Refused { key, reason: "it is not a release".to_owned() };
        let mut release = self.named.at_version(id, None)?.content.release().ok_or_else(refusal)?.clone();
        match step {
            ReleaseStep::Begin => {
                let remember = |(name, spec)| (name, ChangedService { before: Some(spec), since: stamp.index });
                release.changed = self.specs_of(&release.stack).into_iter().map(remember).collect();
            }
            ReleaseStep::Record { previous } => {
                let earlier = previous.as_ref().and_then(|(id, names)| Some((self.named.get(*id)?.content.release()?, names)));
                let inherited =
                    earlier.iter().flat_map(|(earlier, names)| earlier.changed.iter().filter(|(name, _)| names.contains(*name)));
                self.record(stamp, &mut release, inherited);
                release.networks = self.networks_of(&release, earlier.map(|(earlier, _)| earlier));
            }
            ReleaseStep::Decide { decided, .. } if *decided != release.decided => {
                return Err(Rejection::Conflict { key, expected: *decided, found: release.decided });
            }
            ReleaseStep::Decide { result, .. } => (release.result, release.decided) = (result.clone(), stamp.index),
            ReleaseStep::Keep(config) => self.keep_config(&mut release, *config),
            ReleaseStep::Queue => release.newest_deploy = Some(stamp.index),
            ReleaseStep::Inputs(inputs) => release.traits.inputs = Some(inputs.clone()),
        }
        self.named.change(stamp, id, |named| {
            named.content = NamedContent::Release(Box::new(release));
            Ok(())
        })
    }

    fn specs_of(&self, stack: &str) -> BTreeMap<String, Arc<ServiceSpec>> {
        let own = self.services.rows().filter(|service| stack_of(&service.spec.labels) == Some(stack));
        own.map(|service| (service.spec.name.clone(), Arc::clone(&service.spec))).collect()
    }

    fn record<'r>(&self, stamp: Stamp, release: &mut Release, inherited: impl Iterator<Item = (&'r String, &'r ChangedService)>) {
        let services = self.specs_of(&release.stack);
        // A release that replaces several others has a step for each.
        if release.services.is_empty() {
            for name in services.keys() {
                release.changed.entry(name.clone()).or_insert(ChangedService { before: None, since: stamp.index });
            }
            release.changed.retain(|name, changed| changed.before.as_ref() != services.get(name));
        }
        for (name, earlier) in inherited {
            release.changed.entry(name.clone()).or_insert_with(|| earlier.clone()).before.clone_from(&earlier.before);
        }
        release.changed.retain(|name, changed| changed.before.is_some() || services.contains_key(name));
        (release.services, release.decided) = (services, stamp.index);
    }

    pub(crate) fn networks_of(
        &self,
        release: &Release,
        earlier: Option<&Release>,
    ) -> Vec<(cluster_types::NetworkId, cluster_types::NetworkSpec)> {
        let known = || earlier.into_iter().chain([release]).flat_map(|it| &it.networks);
        let remembered = |id| known().find(|(known, _)| *known == id).map(|(_, spec)| spec.clone());
        let ids = release.specs().flat_map(|spec| &spec.task.networks).map(|attachment| attachment.network);
        let found = ids.filter_map(|id| Some((id, self.networks.get(id).map(|network| network.spec.clone()).or_else(|| remembered(id))?)));
        found.collect::<BTreeMap<_, _>>().into_iter().collect()
    }

    fn keep_config(&self, release: &mut Release, object: NamedId) {
        let file = self.named.get(object).and_then(|named| named.content.values());
        let Some(file) = file.filter(|file| file.kind == cluster_types::FileKind::Config) else { return };
        let is_needed = |number: u64| {
            let mut mounts = release.specs().flat_map(|spec| &spec.task.container.values);
            mounts.any(|mount| (mount.object, mount.number) == (object, number))
                && release.configs.iter().all(|kept| (kept.object, kept.number) != (object, number))
        };
        let needed = file.versions.iter().filter(|version| is_needed(version.number));
        let copies = needed.map(|it| KeptConfig { object, number: it.number, is_template: file.is_template, data: it.data.clone() });
        release.configs.extend(Vec::from_iter(copies));
    }
}

impl View {
    /// Returns the releases of a stack, the oldest first.
    pub fn releases_of<'v>(&'v self, stack: &str) -> impl Iterator<Item = (&'v Arc<Named>, &'v Release)> + use<'v> {
        let start = format!("{stack}#");
        let named = self.named_of(NamedKind::Release, &start).take_while(move |named| named.name.starts_with(&start));
        named.filter_map(|named| Some((named, named.content.release()?)))
    }

    /// Returns the releases of all stacks, in the order of their stacks and numbers.
    pub fn releases(&self) -> impl Iterator<Item = (&Arc<Named>, &Release)> {
        self.named_of(NamedKind::Release, "").filter_map(|named| Some((named, named.content.release()?)))
    }
}
