//! Conversions of the groups of a large service, and of the nodes' demand for it.

use std::num::NonZeroU16;

use cluster_types::{Demand, Demands, EndpointGroups};

use crate::{FieldError, pb};

impl From<EndpointGroups> for pb::EndpointGroups {
    fn from(groups: EndpointGroups) -> Self {
        Self { count: groups.count.get().into(), own: groups.own.map(Into::into) }
    }
}

impl TryFrom<pb::EndpointGroups> for EndpointGroups {
    type Error = FieldError;

    fn try_from(groups: pb::EndpointGroups) -> Result<Self, FieldError> {
        let count =
            u16::try_from(groups.count).ok().and_then(NonZeroU16::new).ok_or_else(|| FieldError::new("count", "is out of range"))?;
        let checked =
            |own| u16::try_from(own).ok().filter(|own| *own < count.get()).ok_or_else(|| FieldError::new("own", "is out of range"));
        Ok(Self { count, own: groups.own.map(checked).transpose()? })
    }
}

impl From<&Demands> for pb::Demands {
    fn from(demands: &Demands) -> Self {
        let entry = |(service, &Demand { rate, needs_all, has_all }): (&cluster_types::ServiceId, _)| {
            (service.to_string(), pb::Demand { rate, needs_all, has_all })
        };
        Self { services: demands.iter().map(entry).collect() }
    }
}

/// Skips the entries with an invalid ID.
impl From<&pb::Demands> for Demands {
    fn from(demands: &pb::Demands) -> Self {
        let entry = |(service, &pb::Demand { rate, needs_all, has_all }): (&String, _)| {
            Some((service.parse().ok()?, Demand { rate, needs_all, has_all }))
        };
        demands.services.iter().filter_map(entry).collect()
    }
}
