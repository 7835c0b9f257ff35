//! Reconciles the kernel with the view. It reserves ports, adds interfaces and routes, changes the
//! rules in one transaction, and finally removes obsolete entries.

use cluster_async::compile_once;
use cluster_types::{Protocol, ViewKey};

use super::*;
use crate::fabric::{self, Operation, desired, difference};
use crate::rules::{PortForward, RuleInputs, RulesetChange};
use crate::sysctl;

impl HostNetwork {
    /// Makes the kernel match the view and updates the status report.
    pub(super) async fn reconcile(&self, state: &mut State) -> Result<(), NetworkError> {
        state.settled = false;
        let result = self.try_reconcile(state).await;
        state.settled = result.is_ok();
        if state.settled && state.tunnels.error.is_none() {
            state.tunnels.applied_stage =
                crate::rules::desired::own_view(&state.told).and_then(|own| own.overlay).map_or(0, |stage| stage.number);
        }
        let last_error = result.as_ref().err().map(ToString::to_string);
        self.update_report(state, |report| {
            report.last_error = last_error.or_else(|| self.underlay_error(state)).or_else(|| state.tunnels.error.clone())
        });
        result
    }

    async fn try_reconcile(&self, state: &mut State) -> Result<(), NetworkError> {
        state.reconcile_ports(&self.view());
        if self.is_in_cluster() {
            state.forwarding.refresh()?;
        }
        if state.underlay.as_ref().map(|underlay| underlay.address) != self.underlay() {
            let seen = kernel::read_interfaces(&self.shared.handle, &self.shared.places).await?;
            state.underlay = self.find_underlay(state, &seen).await;
        }
        self.sync_tunnels(state).await;
        let device = self.desired_device(state);
        if !state.known || device != state.fabric.device {
            self.reconcile_vxlan_device(device.as_ref()).await?;
            state.known = false;
        }
        let ipv6 = self.sync_ipv6(state).await;
        // If an interface has changed or the cached state is not reliable, the actual state is read from
        // the kernel.
        if !state.known {
            state.fabric.entries = kernel::read_state(&self.shared.handle, &self.shared.places).await?.fabric.entries;
        }
        let wanted = self.desired_fabric(state);
        let steps = difference(&state.fabric.entries, &wanted.entries);
        let (puts, removals): (Vec<_>, Vec<_>) = steps.into_iter().partition(|step| matches!(step, Operation::Put(_)));
        let put = kernel::apply_operations(&self.shared.handle, &self.shared.places, &puts).await;
        let mut wrote = self.write_rules(state).await;
        if wrote.is_ok() {
            wrote = self.reconcile_forwarding(state).await;
        }
        let removed = kernel::apply_operations(&self.shared.handle, &self.shared.places, &removals).await;
        state.known = put.is_ok() && removed.is_ok();
        state.fabric = wanted;
        put.and(wrote).and(removed).and(ipv6)
    }

    /// Enables IP forwarding, or restores the original setting if the host has no networks. It runs
    /// after the rules that restrict forwarding are written.
    async fn reconcile_forwarding(&self, state: &mut State) -> Result<(), NetworkError> {
        if self.is_in_cluster() {
            return sysctl::enable_forwarding().map(drop);
        }
        state.forwarding.restore().await;
        Ok(())
    }

    /// Returns whether this host has a node number in a cluster or has host-local networks.
    pub(super) fn is_in_cluster(&self) -> bool {
        crate::rules::desired::own_view(&self.view()).is_some()
    }

    /// Creates, updates or removes the VXLAN device.
    async fn reconcile_vxlan_device(&self, wanted: Option<&fabric::VxlanDevice>) -> Result<(), NetworkError> {
        let seen = kernel::read_interfaces(&self.shared.handle, &self.shared.places).await?;
        kernel::reconcile_device(&self.shared.handle, &self.shared.places, &seen, wanted).await.map(drop)
    }

    pub(super) fn desired_device(&self, state: &State) -> Option<fabric::VxlanDevice> {
        Some(desired::device(crate::rules::desired::own_view(&state.told)?, state.underlay.as_ref()?))
    }

    /// Returns the desired kernel state apart from the rules.
    pub(super) fn desired_fabric(&self, state: &State) -> Fabric {
        let mut containers = BTreeMap::new();
        for record in state.attached.values() {
            containers.extend(record.attachment.addresses.iter().map(|has| (has.address, self.veth_name(record.index))));
        }
        let view = self.view();
        let mut fabric = desired(&self.shared.places, &view, state.underlay.as_ref().filter(|_| !local::is_local_only(&view)), &containers);
        fabric.entries.extend(self.ipv6_entries(state, &fabric.entries));
        fabric.entries.extend(state.tunnels.entries(&view, fabric.device.is_some()));
        fabric.entries.extend(state.local.keys().filter_map(|key| desired::gateway_route(view.get(key)?)));
        fabric
    }

    /// Writes the rules in one transaction if they have changed.
    pub(super) async fn write_rules(&self, state: &mut State) -> Result<(), NetworkError> {
        let inputs = self.rule_inputs(state);
        let ipv6 = self.write_ipv6_rules(state, &inputs).await;
        let udp_ports = served_udp_ports(&inputs);
        state.guard = match state.rules.update(inputs) {
            RulesetChange::Whole => {
                // The old table may have been missing for some time.
                state.served_udp_ports.clear();
                // A new table hides earlier foreign transactions from the drift check.
                self.repair_ipv6_rules(state).await?;
                self.replace_table(state.rules.rules()).await?
            }
            RulesetChange::Steps(steps) if steps.is_empty() => return ipv6,
            RulesetChange::Steps(steps) => match self.write_steps(steps, &state.guard).await {
                Ok(guard) => guard,
                Err(error) => {
                    tracing::warn!(%error, "an incremental update of the nftables rules failed; rewriting the whole table");
                    self.repair_ipv6_rules(state).await?;
                    self.replace_table(state.rules.rules()).await?
                }
            },
        };
        state.rules.mark_written();
        self.adopt_udp_flows(&udp_ports - &state.served_udp_ports).await;
        state.served_udp_ports = udp_ports;
        ipv6
    }

    /// Lets the rules apply to the clients that were already sending to some ports. Only the first datagram
    /// of a flow is translated, and each further one keeps the flow's entry alive.
    async fn adopt_udp_flows(&self, ports: BTreeSet<u16>) {
        let connections = Arc::clone(&self.shared.connections);
        if !ports.is_empty()
            && let Ok(Err(error)) = cluster_async::spawn_blocking(move || conntrack::flush_untranslated(&connections, &ports)).await
        {
            tracing::warn!(%error, "clients that were already sending to a published UDP port may not be heard");
        }
    }

    /// Collects the inputs from which the rules are generated.
    pub(super) fn rule_inputs(&self, state: &State) -> RuleInputs {
        let attachments = || state.attached.values().map(|record| &record.attachment);
        RuleInputs {
            tag: self.shared.config.tag.clone(),
            view: self.balancing_view(),
            limits: state.tunnels.packet_limits(&state.told),
            attached: attachments().flat_map(|attachment| &attachment.addresses).map(|has| has.address).collect(),
            forwards: attachments().flat_map(forwards).collect(),
            closed: state.ingress.closed().clone(),
            is_router: state.forwarding.is_router(),
            redirects: state.attached.values().flat_map(|record| dns_clients::redirects(&self.view(), record)).collect(),
            local: state.local.keys().filter_map(|key| if let ViewKey::Network(id) = key { Some(*id) } else { None }).collect(),
        }
    }

    /// Returns the size of the complete nftables document in bytes.
    #[compile_once]
    pub async fn document_bytes(&self) -> usize {
        self.shared.state.lock().await.rules.rules().document().len()
    }

    /// Returns an error message if the view needs an overlay but this host has no usable underlay
    /// address.
    pub(super) fn underlay_error(&self, state: &State) -> Option<String> {
        let own = crate::rules::desired::own_view(&state.told)?;
        match self.underlay() {
            None => Some("this host's advertised address is unknown".to_owned()),
            Some(IpAddr::V6(_)) if own.sending_generation().is_none() => {
                Some("this host advertises an IPv6 address, which only an encrypted overlay can use".to_owned())
            }
            Some(address) if state.underlay.is_none() || state.is_address_lost => {
                Some(format!("no interface of this host has the advertised address {address}"))
            }
            Some(_) => None,
        }
    }

    /// Finds the interface for the overlay. If no interface has the advertised address, we assume
    /// that it is a public address behind 1:1 NAT. However, if an interface had the address
    /// earlier, the host has lost it, and this returns `None`.
    pub(super) async fn find_underlay(&self, state: &mut State, seen: &kernel::KernelState) -> Option<Underlay> {
        state.is_address_lost = false;
        state.addresses = seen.external_addresses();
        let file = self.shared.config.dir.join("local-address");
        let address = self.underlay()?;
        let was_local = std::fs::read_to_string(&file).is_ok_and(|saved| saved == address.to_string());
        if let Some(underlay) = seen.underlay(address) {
            if !was_local && let Err(error) = std::fs::write(&file, address.to_string()) {
                tracing::warn!(%error, "failed to save this host's address");
            }
            return Some(underlay);
        }
        if was_local {
            state.is_address_lost = true;
            return None;
        }
        let view = self.view();
        let peer = view.values().find_map(|item| if let ViewItem::Peer(peer) = &**item { peer.underlay } else { None });
        let IpAddr::V4(address) = address else { return None };
        kernel::underlay_behind_nat(&self.shared.handle, seen, address, peer).await
    }

    /// Updates the status report and notifies its receivers if it changed.
    pub(super) fn update_report(&self, state: &State, change: impl FnOnce(&mut NodeNetwork)) {
        self.shared.report.send_if_modified(|report| {
            let old = report.clone();
            report.conflicts = state.ingress.closed().iter().copied().collect();
            report.tunnel = state.tunnels.report(&state.told, self.underlay(), &state.addresses);
            change(report);
            *report != old
        });
    }
}

fn served_udp_ports(inputs: &RuleInputs) -> BTreeSet<u16> {
    served_ports(inputs).filter(|(_, protocol)| *protocol == Protocol::Udp).map(|(port, _)| port).collect()
}

pub(super) fn served_ports(inputs: &RuleInputs) -> impl Iterator<Item = PortKey> {
    let services = inputs.view.values().filter_map(|item| if let ViewItem::Service(service) = &**item { Some(service) } else { None });
    let served = services.filter(|service| service.networks.first().is_some_and(|network| network.targets().next().is_some()));
    let ingress =
        served.flat_map(|service| &service.ports).map(|port| (port.published, port.protocol)).filter(|port| !inputs.closed.contains(port));
    ingress.chain(inputs.forwards.iter().map(|forward| (forward.published, forward.protocol)))
}

pub(super) fn forwards(attachment: &Attachment) -> impl Iterator<Item = PortForward> + '_ {
    let address = attachment.addresses.first().map(|has| has.address);
    attachment.ports.iter().filter_map(move |port| {
        Some(PortForward { protocol: port.protocol, published: port.published, at: port.address, address: address?, target: port.target })
    })
}

/// Summarizes operations for messages, such as "2 routes".
pub(super) fn describe_operations(steps: &[fabric::Operation]) -> Vec<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    steps.iter().for_each(|step| *counts.entry(step.entry_kind()).or_default() += 1);
    counts.into_iter().map(|(noun, count)| if count == 1 { format!("a {noun}") } else { format!("{count} {noun}s") }).collect()
}
