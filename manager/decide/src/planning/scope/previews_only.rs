//! Keeps a token that is limited to previews from creating what would never expire.

use cluster_types::release::Preview;
use cluster_types::{Change, NamedContent, NamedKind, Object, stack_of};

use super::Scope;
use crate::planning::release::Refusal;
use crate::queries::ownership::{is_named_after, stack_of_named, stack_of_spec};
use crate::queries::releases::previews_recorded_by;

impl Scope<'_> {
    /// Checks that the services, networks, volumes and variables that changes write belong to previews, if the caller is
    /// limited to those. A deploy stores its images, secrets and configs before its preview exists.
    ///
    /// # Errors
    /// One of them belongs to an ordinary stack.
    pub fn check_previews_only(&self, changes: &[Change]) -> Result<(), Refusal> {
        if !self.limits.as_ref().is_some_and(|limits| limits.previews_only) {
            return Ok(());
        }
        let existing = self.view.named_of(NamedKind::Preview, "").map(|named| named.name.as_str());
        let previews = Vec::from_iter(existing.chain(previews_recorded_by(changes)));
        let is_in_preview = |name: &str, stack: Option<&str>| match stack {
            Some(stack) => previews.contains(&stack),
            None => previews.iter().any(|preview| is_named_after(preview, name)),
        };
        for change in changes {
            let (Change::Create(object) | Change::Update { object, .. }) = change else { continue };
            let (noun, name, stack) = match object {
                Object::Service(service) => ("service", service.spec.name.as_str(), stack_of_spec(&service.spec)),
                Object::Network(network) => ("network", network.spec.name.as_str(), stack_of(&network.spec.labels)),
                Object::Named(named) => match (&named.content, named.variable()) {
                    (NamedContent::Volume(_), _) => ("volume", named.name.as_str(), stack_of_named(named)),
                    (_, Some((stack, name))) if !Preview::is_for_variables(stack) => ("variable", name, Some(stack)),
                    _ => continue,
                },
                Object::Task(_) | Object::Node(_) | Object::Cluster(_) => continue,
            };
            if !is_in_preview(name, stack) {
                return Err(Refusal::new(
                    format!("it may create only previews: {noun} {name} is not in one, so it would neither expire nor be isolated"),
                    format!("deploy a preview: cluster deploy --preview {}", stack.unwrap_or("NAME")),
                ));
            }
        }
        Ok(())
    }
}
