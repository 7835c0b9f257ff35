//! Merges a later file over an earlier one, or a service over the one that it extends.
//!
//! Both sides are already normalized. Duplicate list entries are handled later, by `finalize`.

use crate::node::{Map, MergeEffect, Node, Value};
use crate::schema::{MergeStrategy, ObjectSchema, Schema};

/// Merges `later` over `earlier`. A `!reset` or `!override` tag is kept on the result, because the
/// result may in turn be merged over an even earlier value.
pub(crate) fn merge(earlier: Node, later: Node, shape: &'static Schema) -> Node {
    match shape {
        _ if later.effect != MergeEffect::Merge => return later,
        Schema::Nullable(inner) | Schema::NullAsEmpty(inner) | Schema::Short(_, inner) | Schema::Either(_, inner) => {
            return merge(earlier, later, inner);
        }
        Schema::Preprocess(_, inner) | Schema::Postprocess(inner, _) => return merge(earlier, later, inner),
        Schema::Command(_) => return later,
        _ => {}
    }
    match (earlier.value, later.value) {
        (value, Value::Null) => Node { value, ..earlier },
        (Value::Map(one), Value::Map(other)) => Node { value: Value::Map(merge_maps(one, other, shape)), ..later },
        (Value::List(one), Value::List(other)) => Node { value: Value::List(one.into_iter().chain(other).collect()), ..later },
        (_, value) => Node { value, ..later },
    }
}

fn merge_maps(mut earlier: Map, later: Map, shape: &'static Schema) -> Map {
    if let Schema::Object(table) = shape
        && replaces(&earlier, &later, table)
    {
        return later;
    }
    for (key, node) in later {
        let inner = match shape {
            Schema::Object(table) => table.schema_for(&key).unwrap_or(&Schema::Any),
            Schema::Map(inner) | Schema::Names(inner, _) => inner,
            _ => &Schema::Any,
        };
        // In these maps, a later entry replaces the earlier one entirely, so a name without a value
        // clears the earlier value.
        let whole = matches!(shape, Schema::Variables | Schema::Labels | Schema::Options);
        let merged = match earlier.remove(&key) {
            Some(old) if !whole => merge(old, node, inner),
            _ => node,
        };
        earlier.insert(key, merged);
    }
    earlier
}

fn replaces(earlier: &Map, later: &Map, table: &ObjectSchema) -> bool {
    let driver = |map: &Map| map.get("driver").and_then(Node::text).map(ToOwned::to_owned);
    match table.merge {
        MergeStrategy::Keys => false,
        MergeStrategy::Whole => true,
        MergeStrategy::Driver => driver(earlier).zip(driver(later)).is_some_and(|(one, other)| one != other),
    }
}
