//! The compact encoding of endpoints, which takes about six bytes for each. Decoding it needs no
//! allocation per name.

use std::num::NonZeroU32;

use cluster_types::{EndpointView, Endpoints};

use super::{FieldError, optional};
use crate::pb;

impl pb::PackedEndpoints {
    /// Moves all endpoints out of a list, or leaves the list unchanged if they cannot be packed.
    pub(crate) fn take_from(endpoints: &mut Endpoints) -> Option<Self> {
        let first = endpoints.iter().next()?.into_owned();
        let mut packed = Self { prefix: first.hostname.parts()?.0.to_owned(), ..Self::default() };
        for endpoint in endpoints.iter() {
            let (prefix, number) = endpoint.hostname.parts()?;
            if prefix != packed.prefix || endpoint.replica.is_some() != first.replica.is_some() {
                return None;
            }
            packed.numbers.push(number.get());
            packed.addresses.push(endpoint.address.into());
            packed.replicas.extend(endpoint.replica.as_deref().copied().map(pb::Replica::from));
        }
        *endpoints = Endpoints::default();
        Some(packed)
    }

    pub(super) fn unpack(self) -> Result<Endpoints, FieldError> {
        let count = self.numbers.len();
        if self.addresses.len() != count || ![0, count].contains(&self.replicas.len()) {
            return Err(FieldError::new("packed", "has lists of different lengths"));
        }
        if self.numbers.contains(&0) {
            return Err(FieldError::new("packed.numbers", "contains 0"));
        }
        let numbers = self.numbers.into_iter().map(|number| NonZeroU32::new(number).unwrap_or(NonZeroU32::MIN));
        let endpoints = Endpoints::numbered(self.prefix, self.addresses.into_iter().zip(numbers).collect());
        if self.replicas.is_empty() {
            return Ok(endpoints);
        }
        let with_replica =
            |(endpoint, replica)| Ok(EndpointView { replica: optional("packed.replicas", Some(replica))?.map(Box::new), ..endpoint });
        Vec::from(endpoints).into_iter().zip(self.replicas).map(with_replica).collect()
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{NodeId, ReplicaInfo};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn packing_loses_nothing(all in prop::collection::vec((any::<u32>(), "[ab][.][0-9]", any::<Option<u64>>()), 0..4)) {
            let endpoint = |(address, name, revision): (u32, String, Option<u64>)| {
                let replica = revision.map(|revision| Box::new(ReplicaInfo { node: NodeId::from_bits(1), revision }));
                EndpointView { address: address.into(), hostname: name.into(), replica }
            };
            let original: Vec<_> = all.into_iter().map(endpoint).collect();
            let mut rest = Endpoints::from(original.clone());
            let packed = pb::PackedEndpoints::take_from(&mut rest).unwrap_or_default();
            prop_assert_eq!([rest, packed.unpack().unwrap()].map(Vec::from).concat(), original);
        }
    }

    #[test]
    fn inconsistent_lists_are_rejected() {
        for numbers in [vec![], vec![0], vec![1, 2]] {
            assert!(pb::PackedEndpoints { numbers, addresses: vec![1], ..Default::default() }.unpack().is_err());
        }
    }
}
