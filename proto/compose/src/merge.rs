//! Merges a later file over an earlier one, or a service over the one that it extends.
//!
//! Both sides are already normalized. Duplicate list entries are handled later, by `finalize`.

use crate::node::{Effect, Map, Node, Value};
use crate::shape::{Merge, Shape, Table};

/// Merges `later` over `earlier`. A `!reset` or `!override` tag is preserved, because it may also
/// apply to a still earlier value.
pub(crate) fn merge(earlier: Node, later: Node, shape: &'static Shape) -> Node {
    match shape {
        _ if later.effect != Effect::Merge => return later,
        Shape::Maybe(inner) | Shape::Plain(inner) | Shape::Short(_, inner) | Shape::Either(_, inner) => {
            return merge(earlier, later, inner);
        }
        Shape::Before(_, inner) | Shape::After(inner, _) => return merge(earlier, later, inner),
        Shape::Command(_) => return later,
        _ => {}
    }
    match (earlier.value, later.value) {
        (value, Value::Null) => Node { value, ..earlier },
        (Value::Map(one), Value::Map(other)) => Node { value: Value::Map(maps(one, other, shape)), ..later },
        (Value::List(one), Value::List(other)) => Node { value: Value::List(one.into_iter().chain(other).collect()), ..later },
        (_, value) => Node { value, ..later },
    }
}

fn maps(mut earlier: Map, later: Map, shape: &'static Shape) -> Map {
    if let Shape::Object(table) = shape
        && replaces(&earlier, &later, table)
    {
        return later;
    }
    for (key, node) in later {
        let inner = match shape {
            Shape::Object(table) => table.shape(&key).unwrap_or(&Shape::Any),
            Shape::Map(inner) | Shape::Names(inner, _) => inner,
            _ => &Shape::Any,
        };
        // In these maps, a later name without a value clears the earlier value.
        let whole = matches!(shape, Shape::Variables | Shape::Labels | Shape::Options);
        let merged = match earlier.remove(&key) {
            Some(old) if !whole => merge(old, node, inner),
            _ => node,
        };
        earlier.insert(key, merged);
    }
    earlier
}

fn replaces(earlier: &Map, later: &Map, table: &Table) -> bool {
    let driver = |map: &Map| map.get("driver").and_then(Node::text).map(ToOwned::to_owned);
    match table.merge {
        Merge::Keys => false,
        Merge::Whole => true,
        Merge::Driver => driver(earlier).zip(driver(later)).is_some_and(|(one, other)| one != other),
    }
}
