//! Finds the imports between the top-level modules of a crate, and cycles in a graph.

use std::collections::{BTreeMap, BTreeSet};

use crate::Source;

/// A directed graph: each node with the nodes that it depends on.
pub type Graph = BTreeMap<String, BTreeSet<String>>;

/// Returns the imports between the top-level modules of the crate whose sources are in `directory`.
/// An item that `lib.rs` re-exports counts as an import of its module. Test code is ignored.
#[must_use]
pub fn module_graph(sources: &[Source], directory: &str) -> Graph {
    let (mut graph, mut library) = (Graph::new(), "");
    for source in sources.iter().filter(|source| !source.is_test()) {
        let Some(path) = source.path.strip_prefix(directory) else { continue };
        if path == "lib.rs" {
            library = source.code();
            continue;
        }
        let lines: Vec<&str> = source.code().lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        let code = lines.join("\n").replace(&"super::".repeat(path.split('/').count()), "crate::");
        let names = code.split("crate::").skip(1).flat_map(first_segments).map(str::to_owned);
        graph.entry(identifier(path).to_owned()).or_default().extend(names);
    }
    let modules: BTreeSet<String> = graph.keys().cloned().collect();
    let resolve = |name: &String| modules.get(name).or_else(|| modules.get(reexported_from(library, name)?)).cloned();
    for (module, imports) in &mut graph {
        *imports = imports.iter().filter_map(resolve).filter(|import| import != module).collect();
    }
    graph
}

fn is_separator(character: char) -> bool {
    !character.is_alphanumeric() && character != '_'
}

/// Returns the identifier at the start of `text`.
fn identifier(text: &str) -> &str {
    text.trim_start().split(is_separator).next().unwrap_or_default()
}

/// Returns the first segment of the path at the start of `text`, or of each path in a `{…}` group.
fn first_segments(text: &str) -> Vec<&str> {
    if !text.starts_with('{') {
        return vec![identifier(text)];
    }
    let (mut segments, mut depth) = (Vec::new(), 0);
    for (index, delimiter) in text.match_indices(['{', '}', ',']) {
        depth += i32::from(delimiter == "{") - i32::from(delimiter == "}");
        match depth {
            0 => break,
            1 if delimiter != "}" => segments.push(identifier(&text[index + 1..])),
            _ => {}
        }
    }
    segments
}

/// Returns the module from which the crate root imports `name`.
fn reexported_from<'a>(library: &'a str, name: &str) -> Option<&'a str> {
    let mut statements = library.split("use ").skip(1).filter_map(|rest| rest.split(';').next());
    statements.find(|statement| !name.is_empty() && statement.split(is_separator).any(|word| word == name)).map(identifier)
}

/// Returns a cycle as a path that starts and ends with the same node, if the graph has one.
#[must_use]
pub fn find_cycle(graph: &Graph) -> Option<Vec<&str>> {
    let mut acyclic = BTreeSet::new();
    graph.keys().find_map(|node| visit(graph, node, &mut Vec::new(), &mut acyclic))
}

fn visit<'a>(graph: &'a Graph, node: &'a str, path: &mut Vec<&'a str>, acyclic: &mut BTreeSet<&'a str>) -> Option<Vec<&'a str>> {
    if let Some(start) = path.iter().position(|earlier| *earlier == node) {
        return Some([&path[start..], &[node]].concat());
    }
    if acyclic.contains(node) {
        return None;
    }
    path.push(node);
    let cycle = graph.get(node).into_iter().flatten().find_map(|next| visit(graph, next, path, acyclic));
    path.pop();
    acyclic.insert(node);
    cycle
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_is_found_through_groups_parents_and_reexports() {
        let files = [
            ("lib.rs", "pub use a::{First, Second};"),
            ("a.rs", "// crate::d\nuse crate::{\n    a::{c, d},\n    b,\n};"),
            ("b/inner.rs", "use super::d;\nuse super::super::c::Item;"),
            ("d.rs", "use crate::a;"),
            ("c.rs", "fn f() { crate::Second::new() }"),
        ];
        let sources = files.map(|(path, text)| Source { path: format!("src/{path}"), text: text.to_owned() });
        let graph = module_graph(&sources, "src/");
        assert_eq!(find_cycle(&graph), Some(vec!["a", "b", "c", "a"]));
        assert_eq!(graph.values().map(BTreeSet::len).sum::<usize>(), 4);
        assert_eq!(find_cycle(&module_graph(&sources[..4], "src/")), None);
    }
}
