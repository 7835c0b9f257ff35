//! The host name of an endpoint. Every node of a network holds the name of every replica in it, so
//! names like `web.3` are stored as a prefix, which replicas can share, and a number.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A host name. It is serialized as text.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct EndpointName(Arc<String>, Option<NonZeroU32>);

impl EndpointName {
    /// Returns the name `PREFIX.NUMBER`.
    #[must_use]
    pub fn numbered(prefix: Arc<String>, number: NonZeroU32) -> Self {
        Self(prefix, Some(number))
    }

    /// Returns the parts of a name of the form `PREFIX.NUMBER`.
    #[must_use]
    pub fn parts(&self) -> Option<(&str, NonZeroU32)> {
        Some((&self.0, self.1?))
    }
}

impl From<String> for EndpointName {
    fn from(mut name: String) -> Self {
        // A sign or a leading zero would be lost in a number.
        let parts = name.rsplit_once('.').filter(|(_, digits)| !digits.starts_with(['+', '0']));
        let (length, number) = parts.and_then(|(prefix, digits)| Some((prefix.len(), digits.parse::<NonZeroU32>().ok()?))).unzip();
        name.truncate(length.unwrap_or(name.len()));
        Self(Arc::new(name), number)
    }
}

impl From<EndpointName> for String {
    fn from(name: EndpointName) -> Self {
        name.to_string()
    }
}

impl fmt::Display for EndpointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)?;
        self.1.map_or(Ok(()), |number| write!(f, ".{number}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn every_name_keeps_its_text(text in "[aé.1]{0,4}[.]?[+-]?[019]{0,11}") {
            let json = serde_json::Value::from(text);
            let name: EndpointName = serde_json::from_value(json.clone()).unwrap();
            proptest::prop_assert_eq!(serde_json::to_value(name).unwrap(), json);
        }
    }
}
