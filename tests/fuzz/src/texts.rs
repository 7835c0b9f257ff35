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
        assert_round_trip::<ImageRef>(text);
        assert_round_trip::<JoinToken>(text);
        assert_round_trip::<NodeId>(text);
        assert_round_trip::<Constraint>(text);
        assert_round_trip::<Affinity>(text);
        assert_round_trip::<Subnet>(text);
        let _ = (parse_bytes(text), text.parse::<Route>(), text.parse::<Rule>());
    })
}

fn assert_round_trip<T: FromStr + Display + Debug + PartialEq>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        let written = value.to_string();
        assert_eq!(written.parse().ok().as_ref(), Some(&value), "{text:?} is written as {written:?}");
    }
}
