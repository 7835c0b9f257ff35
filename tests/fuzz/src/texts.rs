//! Fuzzes the parsers for text from users and registries. Each input must be rejected, or survive
//! formatting and parsing again.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use cluster_types::bytes::parse_bytes;
use cluster_types::route::Rule;
use cluster_types::{Affinity, Constraint, ImageRef, JoinToken, NodeId, Route, Subnet};

use crate::Target;

pub(crate) fn open() -> Target {
    Box::new(|input| {
        let Ok(text) = str::from_utf8(input) else { return };
        read::<ImageRef>(text);
        read::<JoinToken>(text);
        read::<NodeId>(text);
        read::<Constraint>(text);
        read::<Affinity>(text);
        read::<Subnet>(text);
        let _ = (parse_bytes(text), text.parse::<Route>(), text.parse::<Rule>());
    })
}

fn read<T: FromStr + Display + Debug + PartialEq>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        let written = value.to_string();
        assert_eq!(written.parse().ok().as_ref(), Some(&value), "{text:?} is written as {written:?}");
    }
}
