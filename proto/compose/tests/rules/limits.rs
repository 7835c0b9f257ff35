//! Tests that small files cannot expand without bound, and that errors stay short.

use cluster_compose::{MAX_FILE_BYTES, load};

use super::{Files, layers, request, service};

fn errors(files: &[(&str, &str)]) -> String {
    load(&request(&["compose.yaml"]), &Files::new(files)).err().unwrap().to_string()
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(|number| line(number) + "\n").collect()
}

#[test]
fn aliases_merges_and_paths_count_bytes() {
    let long = "x".repeat(200_000);
    let cases = [
        format!("x-a: &a {long}\nx-b: [{}]", "*a,".repeat(100)),
        format!("x-a: &a {{key: {long}}}\nx-b: [{}]", "{<<: *a},".repeat(100)),
        format!("x-a: &a {long}\n{}", "---\nx-b: *a\n".repeat(100)),
        format!("x-{long}: [{}]", "a,".repeat(100)),
    ];
    for text in cases {
        assert!(errors(&[("compose.yaml", &text)]).contains("more than 16 MiB of text"));
    }
    assert!(layers(&[&format!("{}x-a: &a {long}\nx-b: [*a, *a]", service(""))]).is_ok());
}

#[test]
fn a_chain_of_aliases_counts_as_nesting() {
    let chain = lines(110, |number| format!("x-{}: &a [*a]", number + 1));
    assert!(errors(&[("compose.yaml", &format!("x-0: &a a\n{chain}"))]).contains("more than 100 levels"));
}

#[test]
fn every_kind_of_reuse_counts_bytes() {
    let long = "x".repeat(200_000);
    let services = |keys: &str| format!("services:\n{}", lines(200, |number| format!("  s{number}: {{image: x, {keys}}}")));
    let (base, variables) = (format!("services: {{base: {{image: {long}}}}}"), format!("A={long}"));
    let cases = [
        format!("{}  base: {{image: {long}}}", services("extends: base")),
        services("extends: {file: base.yaml, service: base}"),
        format!("include: [{}]", "base.yaml,".repeat(200)),
        services("user: $A"),
        services("user: '${A:+x}'"),
        services("environment: [A]"),
        services("build: {context: ., args: [A]}"),
        services("env_file: .env"),
        services("label_file: .env"),
    ];
    for (index, text) in cases.iter().enumerate() {
        let errors = errors(&[("compose.yaml", text), ("base.yaml", &base), (".env", &variables)]);
        assert_eq!(errors.matches("more than 32 MiB of text").count(), 1, "case {index}: {errors}");
    }
}

#[test]
fn a_file_that_is_too_large_is_never_ignored() {
    let large = "#".repeat(MAX_FILE_BYTES + 1);
    assert_eq!(errors(&[("compose.yaml", &service("")), (".env", &large)]), "cannot read .env: the file is larger than 8 MiB");
    assert!(errors(&[("compose.yaml", &large)]).starts_with("cannot read compose.yaml: the file is larger than 8 MiB"));
}

#[test]
fn errors_quote_only_part_of_a_long_line_or_value() {
    let long = "x".repeat(20_000);
    let text = errors(&[("compose.yaml", &format!("services: {{a: {{image: {long}, imagee: x, user: {long}}}}}"))]);
    let lines: Vec<&str> = text.lines().collect();
    assert!(text.len() < 500 && lines[2].starts_with("  1 | ...x") && lines[2].ends_with("x..."), "{text}");
    assert_eq!(lines[2].find("imagee"), lines[3].find("^^^^^^ "), "{text}");

    let text = errors(&[("compose.yaml", &service(&format!("ports: [{long}]")))]);
    assert!(text.len() < 1_000 && text.contains("is not a valid port"), "{text}");
}
