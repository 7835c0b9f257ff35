//! Checks every two seconds that the kernel still matches the view, and repairs any drift.
//! Administrators flush rules, other programs restart networking, and interfaces come and go.
//!
//! To keep an idle host cheap, interfaces and routes are read only after a netlink notification,
//! and once a minute for the few sysctls that change without one.

use std::sync::Weak;
use std::time::Duration;

use tokio::time::Instant;

use super::reconcile::describe_operations;
use super::*;
use crate::fabric::difference;
use crate::netlink_monitor::NetlinkMonitor;
use crate::sysctl;

const DRIFT_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The interval at which the kernel state is read if there are no netlink notifications.
const FULL_READ_INTERVAL: Duration = Duration::from_secs(60);
/// The interval at which the kernel state is read while many containers start or stop. Every start
/// and stop causes notifications, but only the final state matters.
const CHURN_READ_INTERVAL: Duration = Duration::from_secs(10);
/// If the number of containers changes by more than this between two checks,
/// [`CHURN_READ_INTERVAL`] applies.
const CHURN_THRESHOLD: usize = 10;

/// Decides when the kernel state must be read.
struct ChangeDetector {
    news: NetlinkMonitor,
    /// The time at which the kernel state was last verified or repaired.
    looked: Option<Instant>,
    /// The host's underlay address at the time `looked`.
    underlay: Option<IpAddr>,
    /// The interface index of the VXLAN device at the time `looked`.
    overlay: Option<u32>,
    /// The number of attached containers at the last check.
    attached: usize,
}

impl ChangeDetector {
    /// Returns whether the kernel state must be read. It consumes the pending notifications first,
    /// so a change during the read triggers the next check.
    fn is_due(&mut self, state: &State, underlay: Option<IpAddr>) -> bool {
        let is_rush = std::mem::replace(&mut self.attached, state.attached.len()).abs_diff(state.attached.len()) > CHURN_THRESHOLD;
        let can_wait = is_rush && self.looked.is_some_and(|looked| looked.elapsed() < CHURN_READ_INTERVAL);
        let is_told = !can_wait && self.news.take_changed(self.overlay);
        let is_old = self.looked.is_none_or(|looked| looked.elapsed() >= FULL_READ_INTERVAL);
        is_told || is_old || !state.settled || !state.known || underlay != self.underlay
    }
}

impl HostNetwork {
    /// Runs the drift check in the background until the network is closed or dropped.
    pub(super) fn spawn_drift_check(&self, news: NetlinkMonitor) {
        let mut lookout = ChangeDetector { news, looked: None, underlay: None, overlay: None, attached: 0 };
        let weak: Weak<HostNetworkInner> = Arc::downgrade(&self.shared);
        cluster_async::spawn(async move {
            let mut next = Instant::now();
            loop {
                tokio::time::sleep_until(next).await;
                next = cluster_async::next_tick(DRIFT_CHECK_INTERVAL);
                let Some(shared) = weak.upgrade() else { return };
                let network = Self { shared };
                let mut state = network.shared.state.lock().await;
                if state.closed {
                    return;
                }
                network.check_drift(&mut state, &mut lookout).await;
                network.shared.save(&mut state);
                drop(state);
                if let Err(error) = network.record_rules_digest().await {
                    tracing::debug!(%error, "failed to list the nftables rules");
                }
                network.ping_peers().await;
                network.check_groups().await;
            }
        });
    }

    /// Repairs any drift and updates the status report.
    async fn check_drift(&self, state: &mut State, lookout: &mut ChangeDetector) {
        let mut repaired = Vec::new();
        let result = self.repair(state, lookout, &mut repaired).await;
        let was_settled = std::mem::replace(&mut state.settled, result.is_ok());
        let last_error =
            result.err().map(|error| error.to_string()).or_else(|| self.underlay_error(state)).or_else(|| state.tunnels.error.clone());
        let words = repaired.join(", ");
        if !words.is_empty() && was_settled {
            tracing::warn!(repaired = words, "repaired network configuration that another program had changed");
        }
        self.update_report(state, |report| {
            report.last_error = last_error;
            if !words.is_empty() && was_settled {
                report.repairs += 1;
                report.repaired = Some(words);
            }
        });
    }

    async fn repair(&self, state: &mut State, lookout: &mut ChangeDetector, repaired: &mut Vec<String>) -> Result<(), NetworkError> {
        if self.is_in_cluster() {
            if state.forwarding.refresh()? {
                self.write_rules(state).await?;
            }
            repaired.extend(sysctl::enable_forwarding()?.map(ToOwned::to_owned));
        }
        let underlay = self.underlay();
        if lookout.is_due(state, underlay) {
            // Clear the timestamp first, so that the next check reads the state again if the repair
            // fails.
            lookout.looked = None;
            lookout.overlay = self.repair_fabric(state, repaired).await?;
            (lookout.looked, lookout.underlay) = (Some(Instant::now()), underlay);
        }
        if state.reconcile_ports(&self.view()) {
            self.write_rules(state).await?;
        }
        if self.repair_rules(state).await? {
            repaired.push("the nftables rules".to_owned());
        }
        Ok(())
    }

    /// Reads and repairs the interfaces, routes, policy rules and neighbors. Returns the interface
    /// index of the VXLAN device.
    async fn repair_fabric(&self, state: &mut State, repaired: &mut Vec<String>) -> Result<Option<u32>, NetworkError> {
        let (handle, places) = (&self.shared.handle, &self.shared.places);
        let mut seen = kernel::read_state(handle, places).await?;
        if self.repair_interfaces(state, &seen, repaired).await? {
            seen = kernel::read_state(handle, places).await?;
        }
        if state.tunnels.detect_drift(&seen) {
            repaired.push("the WireGuard device".to_owned());
        }
        self.sync_tunnels(state).await;
        let device = self.desired_device(state);
        if seen.fabric.device != device {
            repaired.push("the VXLAN device".to_owned());
            kernel::reconcile_device(handle, places, &seen, device.as_ref()).await?;
            state.known = false;
        }
        if device.is_some() && sysctl::configure_interface(&places.device, state.ipv6.links.contains(&places.device)) {
            repaired.push("the sysctls of the VXLAN device".to_owned());
            state.known = false;
        }
        self.sync_ipv6(state).await?;
        if !state.known {
            seen = kernel::read_state(handle, places).await?;
        }
        let wanted = self.desired_fabric(state);
        let steps = difference(&seen.fabric.entries, &wanted.entries);
        repaired.extend(describe_operations(&steps));
        kernel::apply_operations(handle, places, &steps).await?;
        state.fabric = wanted;
        state.known = true;
        Ok(seen.links.get(&places.device).map(|link| link.index))
    }

    /// Updates the underlay interface and restores the containers' veth interfaces. Returns whether
    /// any of those changed.
    async fn repair_interfaces(
        &self,
        state: &mut State,
        seen: &kernel::KernelState,
        repaired: &mut Vec<String>,
    ) -> Result<bool, NetworkError> {
        let underlay = self.find_underlay(state, seen).await;
        // The overlay is left unchanged while the address is missing, because the interface may
        // only be restarting.
        if underlay.is_some() && underlay != state.underlay {
            state.underlay = underlay;
        }
        if !seen.has_address(RESOLVER) {
            repaired.push("the DNS server's address".to_owned());
            kernel::add_resolver(&self.shared.handle).await?;
        }
        let mut changed = false;
        let indexes: Vec<(TaskId, u32)> = state.attached.iter().map(|(task, record)| (*task, record.index)).collect();
        for (task, index) in indexes {
            let (link, mtu) = (self.veth_name(index), pool::mtu(state));
            match seen.links.get(&link) {
                Some(found) if found.up && !sysctl::configure_interface(&link, state.ipv6.links.contains(&link)) => continue,
                Some(_) => self.with_host_interface(index, move |host, link| veth::set_up(host, link, mtu)).await?,
                None => self.recreate_veth(state, task).await?,
            }
            state.ipv6.links.remove(&link);
            repaired.push(format!("the network interface of task {}", task.short()));
            changed = true;
        }
        Ok(changed)
    }
}
