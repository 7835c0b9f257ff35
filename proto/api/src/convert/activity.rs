//! Conversions for what a node sees inside a container.

use std::collections::BTreeSet;

use cluster_types::activity::{Activity, ContainerPort, Listeners};

use crate::pb;

impl From<Activity> for pb::Activity {
    fn from(Activity { is_asleep, listeners }: Activity) -> Self {
        let port =
            |(number, protocol): ContainerPort| pb::ContainerPort { number: number.into(), protocol: pb::Protocol::from(protocol).into() };
        let (has_listeners, Listeners { open, loopback }) = (listeners.is_some(), listeners.unwrap_or_default());
        Self { is_asleep, has_listeners, open: open.into_iter().map(port).collect(), loopback: loopback.into_iter().map(port).collect() }
    }
}

/// Ports that this version cannot represent are left out, because none of its services can have them as a target.
impl From<&pb::Activity> for Activity {
    fn from(activity: &pb::Activity) -> Self {
        let port = |port: &pb::ContainerPort| {
            Some((port.number.try_into().ok()?, super::variant::<pb::Protocol, _>("protocol", port.protocol).ok()?))
        };
        let [open, loopback] = [&activity.open, &activity.loopback].map(|ports| ports.iter().filter_map(port).collect::<BTreeSet<_>>());
        Self { is_asleep: activity.is_asleep, listeners: activity.has_listeners.then_some(Listeners { open, loopback }) }
    }
}
