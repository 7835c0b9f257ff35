//! The list of a service's endpoints in one network. Every node of the network holds a copy, so the
//! usual list takes only eight bytes per endpoint.

use std::borrow::Cow;
use std::net::Ipv4Addr;
use std::num::NonZeroU32;
use std::sync::Arc;

use itertools::{Either, Itertools as _};
use serde::{Deserialize, Serialize};

use crate::{EndpointName, EndpointView};

/// A list of endpoints. It is compared and serialized like a `Vec<EndpointView>`.
#[derive(Debug, Clone, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<EndpointView>", into = "Vec<EndpointView>")]
pub struct Endpoints(Layout);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Layout {
    /// Endpoints without routing details that are all named `PREFIX.NUMBER`.
    Numbered(Arc<String>, Vec<(u32, NonZeroU32)>),
    General(Vec<EndpointView>),
}

impl Endpoints {
    /// Creates endpoints named `PREFIX.NUMBER` from the bits of their addresses and their numbers.
    #[must_use]
    pub fn numbered(prefix: String, entries: Vec<(u32, NonZeroU32)>) -> Self {
        Self(Layout::Numbered(Arc::new(prefix), entries))
    }

    /// Returns the number of endpoints.
    #[must_use]
    pub fn len(&self) -> usize {
        self.addresses().len()
    }

    /// Returns whether there are no endpoints.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the addresses, which is faster than [`Endpoints::iter`].
    pub fn addresses(&self) -> impl ExactSizeIterator<Item = Ipv4Addr> {
        match &self.0 {
            Layout::Numbered(_, entries) => Either::Left(entries.iter().map(|(address, _)| Ipv4Addr::from_bits(*address))),
            Layout::General(list) => Either::Right(list.iter().map(|endpoint| endpoint.address)),
        }
    }

    /// Returns the endpoints in order.
    pub fn iter(&self) -> impl Iterator<Item = Cow<'_, EndpointView>> {
        match &self.0 {
            Layout::Numbered(prefix, entries) => Either::Left(entries.iter().map(|&(address, number)| {
                Cow::Owned(EndpointView {
                    address: address.into(),
                    hostname: EndpointName::numbered(Arc::clone(prefix), number),
                    replica: None,
                })
            })),
            Layout::General(list) => Either::Right(list.iter().map(Cow::Borrowed)),
        }
    }

    /// Splits the list into parts of at most `size` endpoints.
    #[must_use]
    pub fn chunks(&self, size: usize) -> Vec<Self> {
        match &self.0 {
            Layout::Numbered(prefix, entries) => {
                entries.chunks(size).map(|part| Self(Layout::Numbered(Arc::clone(prefix), part.to_vec()))).collect()
            }
            Layout::General(list) => list.chunks(size).map(|part| Self(Layout::General(part.to_vec()))).collect(),
        }
    }

    /// Keeps only the endpoints whose address satisfies `keeps`.
    pub fn retain(&mut self, keeps: impl Fn(Ipv4Addr) -> bool) {
        match &mut self.0 {
            Layout::Numbered(_, entries) => entries.retain(|(address, _)| keeps(Ipv4Addr::from_bits(*address))),
            Layout::General(list) => list.retain(|endpoint| keeps(endpoint.address)),
        }
    }

    /// Adds other endpoints. If both lists are sorted, so is the result.
    pub fn merge(&mut self, other: Self) {
        if self.is_empty() {
            *self = other;
        } else if let (Layout::Numbered(prefix, entries), Layout::Numbered(other_prefix, added)) = (&mut self.0, &other.0)
            && prefix == other_prefix
        {
            merge_in_place(entries, added);
        } else if !other.is_empty() {
            *self = Vec::from(std::mem::take(self)).into_iter().merge(Vec::from(other)).collect();
        }
    }
}

/// Merges from the back, so that each entry moves at most once.
fn merge_in_place<T: Copy + Ord>(entries: &mut Vec<T>, added: &[T]) {
    let mut unmoved = entries.len();
    entries.extend_from_slice(added);
    for (offset, entry) in added.iter().enumerate().rev() {
        while unmoved > 0 && entries[unmoved - 1] > *entry {
            entries[unmoved + offset] = entries[unmoved - 1];
            unmoved -= 1;
        }
        entries[unmoved + offset] = *entry;
    }
}

impl Default for Endpoints {
    fn default() -> Self {
        Self(Layout::General(Vec::new()))
    }
}

impl PartialEq for Endpoints {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && (self.0 == other.0 || self.iter().eq(other.iter()))
    }
}

impl From<Vec<EndpointView>> for Endpoints {
    fn from(list: Vec<EndpointView>) -> Self {
        let numbered = || {
            let (prefix, _) = list.first()?.hostname.parts()?;
            let entry = |endpoint: &EndpointView| {
                let (_, number) = endpoint.hostname.parts().filter(|(other, _)| *other == prefix && endpoint.replica.is_none())?;
                Some((endpoint.address.to_bits(), number))
            };
            Some(Self::numbered(prefix.to_owned(), list.iter().map(entry).collect::<Option<_>>()?))
        };
        numbered().unwrap_or(Self(Layout::General(list)))
    }
}

impl From<Endpoints> for Vec<EndpointView> {
    fn from(endpoints: Endpoints) -> Self {
        match endpoints.0 {
            Layout::Numbered(..) => endpoints.iter().map(Cow::into_owned).collect(),
            Layout::General(list) => list,
        }
    }
}

impl FromIterator<EndpointView> for Endpoints {
    fn from_iter<I: IntoIterator<Item = EndpointView>>(endpoints: I) -> Self {
        Vec::from_iter(endpoints).into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn list() -> impl Strategy<Value = Vec<EndpointView>> {
        let endpoint = |(address, name): (u32, String)| EndpointView { address: address.into(), hostname: name.into(), replica: None };
        let named = move |names| prop::collection::vec((250..260_u32, names).prop_map(endpoint), 0..6);
        prop_oneof![3 => named("a[.][1-9]"), 1 => named("b[.]1"), 1 => named("[ab][.][0-2]")]
            .prop_map(|list| list.into_iter().sorted().collect())
    }

    proptest! {
        #[test]
        fn every_layout_behaves_like_a_sorted_vector(one in list(), other in list(), size in 1..4_usize) {
            let (mut endpoints, keeps) = (Endpoints::from(one.clone()), |address: Ipv4Addr| !address.to_bits().is_multiple_of(3));
            prop_assert_eq!(endpoints == other.clone().into(), one == other);
            Endpoints::from(other.clone()).chunks(size).into_iter().for_each(|part| endpoints.merge(part));
            endpoints.retain(keeps);
            let expected: Vec<_> = one.into_iter().chain(other).filter(|endpoint| keeps(endpoint.address)).sorted().collect();
            prop_assert_eq!(&endpoints, &expected.clone().into());
            prop_assert_eq!(Vec::from(endpoints), expected);
        }
    }
}
