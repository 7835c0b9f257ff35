//! Keeps a stack in the networks that it had under Docker's names.

use cluster_state::View;
use cluster_types::adoption::ADOPTION_LABEL;
use cluster_types::compose::dns_label;
use cluster_types::{NetworkSpec, stack_of};

use super::StackSpec;

impl StackSpec {
    /// Uses the stack's existing `shop_default` where its file stands for a new `shop-default`. Moving the services would
    /// cut them off from those that stay, such as the services of another stack.
    pub fn keep_networks(&mut self, view: &View) {
        let is_own = |it: &NetworkSpec| stack_of(&it.labels) == Some(&self.name) || it.labels.contains_key(ADOPTION_LABEL);
        for wanted in self.networks.iter_mut().filter(|wanted| view.network_by_name(&wanted.name).is_none()) {
            let mut known = view.networks().filter(|it| is_own(&it.spec) && dns_label(&it.spec.name) == wanted.name);
            let Some(known) = known.find(|it| it.spec.internal == wanted.internal && wanted.subnet.is_none_or(|own| own == it.subnet))
            else {
                continue;
            };
            let attachments = self.services.iter_mut().flat_map(|service| &mut service.networks);
            attachments.filter(|it| it.network == wanted.name).for_each(|it| it.network.clone_from(&known.spec.name));
            wanted.name.clone_from(&known.spec.name);
        }
    }
}
