//! Revokes the tokens that belong to other settings of the published dashboard.
//!
//! The command that publishes it may have ended long before its release has succeeded or was undone, and
//! only then is it known which settings stay.

use cluster_state::View;
use cluster_types::privileges::{DASHBOARD_STACK, ISSUING_TOKEN_LABEL, ISSUING_TOKEN_PREFIX};
use cluster_types::{Change, Named, NamedKind, ObjectKey};

use crate::queries::releases::Stored;

/// Returns the revocations for a release whose services have all settled.
pub(crate) fn revocations(view: &View, stored: Stored<'_>) -> Vec<Change> {
    let service = view.service_by_name(&format!("{DASHBOARD_STACK}-web"));
    let current = service.and_then(|service| service.spec.labels.get(ISSUING_TOKEN_LABEL));
    current.map(|current| revoke_others(view, stored, current)).unwrap_or_default()
}

/// Returns the revocations for the last release of a stack that is removed.
pub(crate) fn revocations_at_removal(view: &View, stored: Stored<'_>) -> Vec<Change> {
    revoke_others(view, stored, "")
}

/// `current` is the name of the issuing token that stays, or empty.
fn revoke_others(view: &View, (record, release): Stored<'_>, current: &str) -> Vec<Change> {
    if release.stack != DASHBOARD_STACK {
        return Vec::new();
    }
    let is_other = |name: &str| name.contains(ISSUING_TOKEN_PREFIX) && (current.is_empty() || !name.contains(current));
    // A newer issuing token belongs to a release that is about to begin.
    let is_outdated = |token: &Named| is_other(&token.author.by) || is_other(&token.name) && token.meta.created <= record.meta.created;
    let outdated = view.named_of(NamedKind::Token, "").filter(|token| is_outdated(token));
    outdated.map(|token| Change::Remove { key: ObjectKey::Named(token.id), expect: None }).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use cluster_types::{AccessLevel, Author, Meta, NamedContent, NamedId, Object, TokenRecord};

    use super::super::tests::{begin_deploy, cluster, finish, seed, stack_of_images};
    use super::*;
    use crate::testbed::Testbed;

    fn create_token(bed: &mut Testbed, name: &str, by: &str) {
        let content = NamedContent::Token(TokenRecord { access: AccessLevel::Read, digest: [7; 32], expires: None, limits: None });
        let (id, author) = (NamedId::from_bits(seed(bed) + 1), Author { by: by.to_owned(), ..Author::default() });
        let token = Named { meta: Meta::default(), id, name: name.to_owned(), labels: [].into(), author, content };
        bed.apply(vec![Change::Create(Object::Named(Arc::new(token)))]);
    }

    /// Begins a release with an issuing token and one session, unless `suffix` is empty.
    fn publish(bed: &mut Testbed, image: &str, suffix: &str) {
        let name = if suffix.is_empty() { String::new() } else { format!("{ISSUING_TOKEN_PREFIX}{suffix}") };
        if !suffix.is_empty() {
            create_token(bed, &name, "root");
            create_token(bed, &format!("sso-{suffix}"), &format!("token {name}"));
        }
        let mut stack = stack_of_images(DASHBOARD_STACK, &[("web", image)]);
        stack.services[0].spec.labels.insert(ISSUING_TOKEN_LABEL.to_owned(), name);
        begin_deploy(bed, &stack);
    }

    fn remaining(bed: &mut Testbed) -> Vec<String> {
        finish(bed);
        bed.view().named_of(NamedKind::Token, "").map(|token| token.name.replace(ISSUING_TOKEN_PREFIX, "")).collect()
    }

    #[test]
    fn only_the_tokens_of_the_settings_that_stay_remain() {
        let bed = &mut cluster();
        create_token(bed, "ci", "root");
        publish(bed, "dashboard:1", "1");
        assert_eq!(remaining(bed), ["ci", "1", "sso-1"]);
        publish(bed, "broken", "2");
        assert_eq!(remaining(bed), ["ci", "1", "sso-1"]);
        publish(bed, "dashboard:3", "3");
        bed.advance(Duration::from_secs(1));
        create_token(bed, &format!("{ISSUING_TOKEN_PREFIX}4"), "root");
        assert_eq!(remaining(bed), ["ci", "3", "4", "sso-3"]);
        publish(bed, "dashboard:5", "");
        assert_eq!(remaining(bed), ["ci"]);
        publish(bed, "dashboard:6", "6");
        assert_eq!(remaining(bed), ["ci", "6", "sso-6"]);
        bed.remove(ObjectKey::Service(bed.view().services().next().unwrap().id));
        assert_eq!(remaining(bed), ["ci"]);
    }
}
