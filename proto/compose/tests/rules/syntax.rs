//! Tests of YAML syntax. The expected values are those that Compose prints.

use serde_json::{Value, json};

use super::{layers, printed};

/// Returns the value of the key `x-a` in `text`, after checking that it survives printing.
fn parsed(text: &str) -> Value {
    let loaded = layers(&[&format!("services: {{a: {{image: x}}}}\n{text}")]).unwrap_or_else(|errors| panic!("{text:?}: {errors}"));
    assert_eq!(layers(&[&loaded.project.to_yaml()]).unwrap().project.to_json(), loaded.project.to_json(), "{text:?}");
    loaded.project.to_json()["x-a"].clone()
}

fn assert_parsed(cases: &[(&str, Value)]) {
    for (text, expected) in cases {
        assert_eq!(&parsed(text), expected, "{text:?}");
    }
}

#[test]
fn indentation_inside_brackets_and_quotes_is_ignored() {
    assert_parsed(&[
        ("x-a:\n  k: [\n    \"a\",\n    \"b\"\n  ]\n", json!({"k": ["a", "b"]})),
        ("x-a:\n  k: [\n  \"a\",\nb, {\nc: d\n}]\n", json!({"k": ["a", "b", {"c": "d"}]})),
        ("x-a:\n  k: \"a\n  b\n\nc\"\n", json!({"k": "a b\nc"})),
        ("x-a:\n  - 'a''\n  b'\n", json!(["a' b"])),
        ("x-a:\n  k: \"a \\\nb\"\n", json!({"k": "a b"})),
        ("x-a:\n  k: [a\nb]\n", json!({"k": ["a b"]})),
        ("x-a:\n  k:\n  |\n   a\n", json!({"k": "a\n"})),
    ]);
}

#[test]
fn tabs_separate_tokens() {
    assert_parsed(&[
        ("x-a:\ta\t# comment\n", json!("a")),
        ("x-a: [\n\t\"a\",\n\tb\n]\n", json!(["a", "b"])),
        ("x-a: {\n\tk:\tv }\n", json!({"k": "v"})),
        ("x-a: \"a\n\tb\"\n", json!("a b")),
        ("# a\n\t# b\nx-a: 1\n", json!(1)),
        ("x-a:\n  k\t: a\tb\n", json!({"k": "a\tb"})),
        ("x-a: |\n  a\n  \tb\n", json!("a\n\tb\n")),
    ]);
}

#[test]
fn forms_that_the_specification_forbids_are_accepted() {
    assert_parsed(&[
        ("x-a: \"it\\'s\"\n", json!("it's")),
        ("x-a: \"a\"#comment\n", json!("a")),
        ("x-a: [a,#comment\n b]#comment\n", json!(["a", "b"])),
        ("x-a: |#comment\n  a\n", json!("a\n")),
        ("x-a: [cat, -]\n", json!(["cat", "-"])),
        ("x-a: [host:, a:b, http://a/b]\n", json!(["host:", "a:b", "http://a/b"])),
        ("x-b: &b k\nx-a: {*b: 1}\n", json!({"k": 1})),
        ("x-b: &b 1\n---\nx-a: *b\n", json!(1)),
        ("x-b: \"1\"\n%YAML 1.1\n---\nx-a: 2\n", json!(2)),
        ("x-a: a\u{85}  b\u{2028}\n", json!("a b")),
        ("x-a: \"a \\L b\\N\"\n", json!("a \u{2028} b\u{85}")),
    ]);
}

#[test]
fn block_scalars_are_folded_and_chomped() {
    assert_parsed(&[
        ("x-a: |\n  a", json!("a")),
        ("x-a: |+\n  a\n\n# comment\n", json!("a\n\n")),
        ("x-a: |-\n\n  a\n\n   b\n\n", json!("\na\n\n b")),
        ("x-a: >\n  a\n  b\n\n  c\n   d\n  e\n", json!("a b\nc\n d\ne\n")),
        ("x-a:\n- |2-\n    a\n- >\n- |\n # a\n# b\n", json!(["  a", "", "# a\n"])),
        ("x-a:\n  k: >1\n    a\n", json!({"k": " a\n"})),
    ]);
}

#[test]
fn collections_anchors_and_tags_follow_the_specification() {
    assert_parsed(&[
        ("x-a:\n- - a\n  - b\n-\n- k: v\n  l:\n  - 1\n  m:\n-\n  n\n", json!([["a", "b"], null, {"k": "v", "l": [1], "m": null}, "n"])),
        ("x-a:\n  ? k\n  : - v\n  ? l\n  \"m\" : a\n    b\n\n    c\n", json!({"k": ["v"], "l": null, "m": "a b\nc"})),
        ("x-b: &m\n  &k a: &v b\nx-a: [*m, *k, *v]\n", json!([{"a": "b"}, "a", "b"])),
        ("x-b: &l\n- 1\nx-c: &e\nx-a: [*l, *e]\n", json!([[1], null])),
        ("x-a: {\"a\":1, b, c: , ? d : [e: f, {}],}\n", json!({"a": 1, "b": null, "c": null, "d": [{"e": "f"}, {}]})),
        ("x-a: [!!str 1, !!int \"2\", !override 3, !other true, !!binary aGk=]\n", json!(["1", 2, "3", "true", "hi"])),
        ("x-a: \"\\x41\\u00e4\\t\\ \"\n...\n", json!("A\u{e4}\t ")),
        ("x-a: -a ?b :c#d\n", json!("-a ?b :c#d")),
    ]);
}

#[test]
fn flow_scalars_may_contain_what_newer_versions_of_compose_allow() {
    assert_parsed(&[
        ("x-a: [http://a/b?c=d, ::1, ?a]\n", json!(["http://a/b?c=d", "::1", "?a"])),
        ("x-a: {a:, b:}\n", json!({"a": null, "b": null})),
        ("x-a: &a.b 1\n", json!(1)),
    ]);
}

#[test]
fn locations_are_exact_after_unindented_lines() {
    let loaded = layers(&["services:\n  a:\n    image: x\n    command: [\n\"ä\n\", \"b\",\n\tc]\n    user: u\n"]).unwrap();
    let place = |path: &str| loaded.location(path).map(|place| (place.line, place.column, place.width)).unwrap();
    let paths = ["services.a.command[0]", "services.a.command[1]", "services.a.command[2]", "services.a.user"];
    assert_eq!(paths.map(place), [(5, 1, 0), (6, 4, 3), (7, 2, 1), (8, 11, 1)]);
}

#[test]
fn syntax_errors_name_the_cause_and_its_location() {
    let cases = [
        ("a:\n\tb: 1", "indented with a tab", (2, 2)),
        ("a: \"b\nc: d", "quote is not closed", (1, 4)),
        ("a: [b,\n", "bracket is not closed", (1, 4)),
        ("a: [\"b\" \"c\"]", "expected , or ]", (1, 9)),
        ("a: [b,,]", "a value is missing", (1, 7)),
        ("a: b: c", "unexpected colon", (1, 5)),
        ("a: b\n  c: d", "unexpected colon", (2, 4)),
        ("a: 1\nb:2", "expected a key", (2, 1)),
        ("a: 1\n- b", "found a list item", (2, 1)),
        ("a: - b", "cannot start on the line of its key", (1, 4)),
        ("a: \"b\" c", "unexpected text after a value", (1, 8)),
        ("a: \"\\d\"", "invalid escape", (1, 5)),
        ("a: | b", "unexpected text after |", (1, 6)),
        ("a: @b", "cannot start with '@'", (1, 4)),
        ("a: &x [*x]", "not completely defined", (1, 8)),
        ("a: &x &y 1", "only one anchor", (1, 7)),
        ("  a: 1\nb: 2", "after the end of the document", (2, 1)),
        ("%YAML 1.1\na: 1", "must be followed by ---", (1, 1)),
    ];
    for (text, cause, position) in cases {
        let errors = layers(&[text]).unwrap_err();
        assert!(errors.0[0].what.contains(cause), "{text:?}: {errors}");
        assert_eq!(errors.0[0].place.as_ref().map(|place| (place.line, place.column)), Some(position), "{text:?}");
    }
}

#[test]
fn extra_hosts_are_sorted_as_whole_texts() {
    assert_eq!(printed(&["extra_hosts: ['db:10.0.0.1', 'db-2:10.0.0.2']"], "extra_hosts"), json!(["db-2=10.0.0.2", "db=10.0.0.1"]));
}
