//! Parses the `filters` parameter in both forms that clients send: `{"label":{"a=b":true}}` and
//! `{"label":["a=b"]}`.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::ApiError;

/// Filter keys and their values. An object passes if it matches at least one value of every key.
/// For `label`, it must match all values.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Filters(BTreeMap<String, Vec<String>>);

#[derive(Deserialize)]
#[serde(untagged)]
enum FilterValues {
    Set(BTreeMap<String, bool>),
    List(Vec<String>),
}

impl Filters {
    /// Parses filters. Keys that are not in `known` are rejected, because ignoring a filter would
    /// list or prune too much.
    pub(crate) fn parse(text: &str, known: &[&str]) -> Result<Self, ApiError> {
        let read = if text.is_empty() { Ok(None) } else { serde_json::from_str::<Option<BTreeMap<String, FilterValues>>>(text) };
        let read = read.map_err(|_| ApiError::bad_request("invalid filter"))?.unwrap_or_default();
        if let Some(key) = read.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(ApiError::bad_request(format!("invalid filter '{key}'")));
        }
        let listed = |values| match values {
            FilterValues::Set(set) => set.into_keys().collect(),
            FilterValues::List(list) => list,
        };
        Ok(Self(read.into_iter().map(|(key, values)| (key, listed(values))).collect()))
    }

    pub(crate) fn values(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns whether the key is absent or any of its values matches.
    pub(crate) fn allows(&self, key: &str, fits: impl Fn(&str) -> bool) -> bool {
        let values = self.values(key);
        values.is_empty() || values.iter().any(|value| fits(value))
    }

    /// Returns the value of a boolean filter.
    pub(crate) fn flag(&self, key: &str) -> Result<Option<bool>, ApiError> {
        match self.values(key).first().map(String::as_str) {
            None => Ok(None),
            Some("true" | "True" | "1") => Ok(Some(true)),
            Some("false" | "False" | "0") => Ok(Some(false)),
            Some(other) => Err(ApiError::bad_request(format!("invalid filter '{key}={other}'"))),
        }
    }

    /// Returns the cutoff for a prune in nanoseconds since the epoch. `until` is a time, or a
    /// duration before now.
    pub(crate) fn until(&self, now_ns: u64) -> Result<u64, ApiError> {
        let Some(text) = self.values("until").first() else { return Ok(u64::MAX) };
        let ago = || Some(i128::from(now_ns) - text.parse::<jiff::SignedDuration>().ok()?.as_nanos());
        let day = || Some(text.parse::<jiff::civil::DateTime>().ok()?.to_zoned(jiff::tz::TimeZone::system()).ok()?.timestamp());
        let moment = ago().or_else(|| Some(text.parse::<jiff::Timestamp>().ok().or_else(day)?.as_nanosecond()));
        let moment = super::nanoseconds(text).or(moment.map(|moment| u64::try_from(moment).unwrap_or_default()));
        moment.ok_or_else(|| ApiError::bad_request(format!("invalid filter 'until={text}'")))
    }

    /// Returns whether the labels pass the label filters. They must match every `label` filter and,
    /// if there are `label!` filters, fail to match at least one of them.
    pub(crate) fn allows_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        self.has_all("label", labels) && (self.values("label!").is_empty() || !self.has_all("label!", labels))
    }

    /// Returns whether the labels match every value of the filter `key`. Each value has the form
    /// `NAME` or `NAME=VALUE`.
    pub(crate) fn has_all(&self, key: &str, labels: &BTreeMap<String, String>) -> bool {
        self.values(key).iter().all(|wanted| match wanted.split_once('=') {
            Some((name, value)) => labels.get(name).is_some_and(|has| has == value),
            None => labels.contains_key(wanted),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_and_list_filters_are_equivalent_and_all_labels_must_match() {
        let read = |text| Filters::parse(text, &["label", "label!", "name"]);
        let filters = read(r#"{"label":{"a=1":true,"b":true},"name":{"x":true,"y":true}}"#).unwrap();
        assert_eq!(Ok(&filters), read(r#"{"label":["a=1","b"],"name":["x","y"]}"#).as_ref());
        let labels = |pairs: &[(&str, &str)]| pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        assert!(filters.allows_labels(&labels(&[("a", "1"), ("b", "")])) && !filters.allows_labels(&labels(&[("a", "1")])));
        assert!(filters.allows("name", |name| name == "y") && !filters.allows("name", |name| name == "z"));
        assert!(!read(r#"{"label!":["keep"]}"#).unwrap().allows_labels(&labels(&[("keep", "")])));
        assert_eq!(read(r#"{"lable":["a"]}"#).unwrap_err().message, "invalid filter 'lable'");
    }
}
