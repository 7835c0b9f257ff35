//! Go's JSON conventions: case-insensitive keys, `null` for empty values, and the zero time for
//! unset timestamps.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::{Error, Value};

use super::ApiError;

/// Deserializes a client's JSON. A `null` field is treated as missing.
pub(crate) fn read<T: DeserializeOwned>(value: &Value) -> Result<T, ApiError> {
    T::deserialize(CaseInsensitive(value)).map_err(|error| ApiError::bad_request(format!("invalid JSON: {error}")))
}

/// Returns a field of an object, ignoring case, or `null` if it is missing.
pub(crate) fn field<'a>(object: &'a Value, key: &str) -> &'a Value {
    object.as_object().into_iter().flatten().find(|(has, _)| has.eq_ignore_ascii_case(key)).map_or(&Value::Null, |(_, value)| value)
}

/// A deserializer that matches keys to struct fields case-insensitively, as Go does. With exact
/// matching, `HostIP` instead of `HostIp` would be ignored, for example, and the port would be
/// published on all addresses.
struct CaseInsensitive<'a>(&'a Value);

impl<'a> CaseInsensitive<'a> {
    fn visit_fields<V: Visitor<'a>>(self, names: &[&'a str], visitor: V) -> Result<V::Value, Error> {
        let name = |key: &'a String| names.iter().find(|name| name.eq_ignore_ascii_case(key)).map_or(key.as_str(), |name| *name);
        let fields = self.0.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
        visitor.visit_map(MapDeserializer::new(fields.map(|(key, value)| (name(key), CaseInsensitive(value)))))
    }
}

impl<'a> Deserializer<'a> for CaseInsensitive<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Object(_) => self.visit_fields(&[], visitor),
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(items.iter().map(CaseInsensitive))),
            other => other.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_struct<V: Visitor<'a>>(self, _: &str, names: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        if self.0.is_object() || self.0.is_null() { self.visit_fields(names, visitor) } else { self.deserialize_any(visitor) }
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'a> IntoDeserializer<'a, Error> for CaseInsensitive<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Returns whether a value differs from Go's zero value.
pub(crate) fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is) => *is,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

/// Returns `under` with the non-null fields of `over` applied on top.
pub(crate) fn overlaid(mut under: Value, over: &Value) -> Value {
    for (key, value) in over.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        under[key] = value.clone();
    }
    under
}

/// Formats nanoseconds since the epoch. Zero becomes Go's zero time.
pub(crate) fn time(ns: u64) -> String {
    match jiff::Timestamp::from_nanosecond(ns.into()) {
        Ok(moment) if ns > 0 => format!("{moment:.9}"),
        Ok(_) | Err(_) => "0001-01-01T00:00:00Z".to_owned(),
    }
}
