//! Compares this decoder with that of `rmp-serde`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::from_slice;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Empty;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Wrapper(u128);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Pair(i128, Empty);

/// Covers every type of serde's data model, except for byte strings and floats.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Value {
    Unit,
    Newtype(Wrapper),
    Tuple(Pair, (), bool, char),
    Unsigned(u8, u16, u32, u64),
    Signed(i8, i16, i32, i64),
    Struct { text: String, address: Option<IpAddr>, time: Duration, bytes: Vec<u8> },
    List(Vec<Option<Value>>),
    Map(BTreeMap<String, Value>),
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Unit),
        any::<u128>().prop_map(|number| Value::Newtype(Wrapper(number))),
        any::<(i128, bool, char)>().prop_map(|(number, flag, letter)| Value::Tuple(Pair(number, Empty), (), flag, letter)),
        any::<(u8, u16, u32, u64)>().prop_map(|(a, b, c, d)| Value::Unsigned(a, b, c, d)),
        any::<(i8, i16, i32, i64)>().prop_map(|(a, b, c, d)| Value::Signed(a, b, c, d)),
        (".{0,300}", any::<(Option<IpAddr>, Duration, Vec<u8>)>()).prop_map(|(text, (address, time, bytes))| Value::Struct {
            text,
            address,
            time,
            bytes
        }),
    ];
    leaf.prop_recursive(3, 40, 20, |inner| {
        let list = vec(proptest::option::of(inner.clone()), 0..20).prop_map(Value::List);
        prop_oneof![list, btree_map(".{0,4}", inner, 0..20).prop_map(Value::Map)]
    })
}

fn encodings(value: &impl Serialize) -> [Vec<u8>; 2] {
    [rmp_serde::to_vec_named(value).unwrap(), rmp_serde::to_vec(value).unwrap()]
}

proptest! {
    #[test]
    fn named_and_positional_fields_are_decoded(value in value(), floats in (-1e30f32..1e30, -1e300f64..1e300)) {
        let expected = (value, floats);
        for bytes in encodings(&expected) {
            prop_assert_eq!(&from_slice::<(Value, (f32, f64))>(&bytes).unwrap(), &expected);
            prop_assert!(from_slice::<IgnoredAny>(&bytes).is_ok());
        }
    }

    #[test]
    fn truncated_data_is_rejected(value in value(), end: prop::sample::Index) {
        for bytes in encodings(&value) {
            prop_assert!(from_slice::<Value>(&bytes[..end.index(bytes.len())]).is_err());
        }
    }

    #[test]
    fn corrupt_data_is_rejected_or_read_as_rmp_serde_reads_it(value in value(), position: prop::sample::Index, byte: u8) {
        for mut bytes in encodings(&value) {
            *position.get_mut(&mut bytes) = byte;
            if let Ok(decoded) = from_slice::<Value>(&bytes) {
                prop_assert_eq!(decoded, rmp_serde::from_slice::<Value>(&bytes).unwrap());
            }
        }
    }
}

#[test]
fn long_strings_and_collections_are_decoded() {
    let expected = ("x".repeat(70_000), vec![7_u8; 70_000], (0..70_000).map(|key| (key, ())).collect::<BTreeMap<u32, ()>>());
    assert!(from_slice::<(String, Vec<u8>, BTreeMap<u32, ()>)>(&rmp_serde::to_vec(&expected).unwrap()).unwrap() == expected);
}

#[test]
fn unknown_fields_are_skipped_but_surplus_positions_are_rejected() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Old {
        count: u8,
    }
    #[derive(Serialize)]
    struct New {
        count: u8,
        added: Value,
    }
    let [named, positional] = encodings(&New { count: 3, added: Value::List(vec![None]) });
    assert_eq!(from_slice::<Old>(&named).unwrap(), Old { count: 3 });
    assert_eq!(from_slice::<Old>(&positional).unwrap_err().to_string(), "a collection has 1 more entries than expected");
}

#[test]
fn deep_nesting_and_impossible_lengths_are_rejected() {
    let nested = |depth| [vec![0x91; depth], vec![0xc0]].concat();
    assert!(from_slice::<IgnoredAny>(&nested(128)).is_ok());
    assert_eq!(from_slice::<IgnoredAny>(&nested(100_000)).unwrap_err().to_string(), "the data is nested too deeply");
    assert_eq!(from_slice::<Vec<u64>>(&[0xdd, 0xff, 0xff, 0xff, 0xff]).unwrap_err().to_string(), "the data is truncated");
}
