//! Checks that each case in `tests/failures.md` names existing tests or explains why it has none.

#![expect(clippy::unwrap_used, reason = "a check that cannot read its input has failed")]

use std::collections::BTreeSet;
use std::fs;

use cluster_tidy::root;

const DOCUMENT: &str = "tests/failures.md";

/// A table row: the ids of the case, and the cell that lists its tests.
struct Case {
    ids: Vec<String>,
    tests: String,
}

fn cases() -> Vec<Case> {
    let text = fs::read_to_string(root().join(DOCUMENT)).unwrap();
    let rows = text.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"));
    rows.map(|row| row.split(" | ").collect::<Vec<_>>())
        .filter(|cells| !cells[0].eq_ignore_ascii_case("id"))
        .map(|cells| {
            let [ids, _, _, tests] = cells[..] else { panic!("{DOCUMENT}: expected four cells: {cells:?}") };
            Case { ids: ids.split(", ").map(str::to_owned).collect(), tests: tests.to_owned() }
        })
        .collect()
}

/// Returns whether `text` defines a test with this name.
fn has_test(text: &str, name: &str) -> bool {
    let signature = format!("fn {name}(");
    let is_marked = |at: usize| text[..at].lines().rev().take(4).any(|line| line.trim().starts_with("#[") && line.contains("test"));
    text.match_indices(&signature).any(|(at, _)| is_marked(at))
}

#[test]
fn each_case_names_existing_tests_or_a_reason() {
    let mut missing = Vec::new();
    for case in cases() {
        let id = &case.ids[0];
        if case.tests.strip_prefix("none: ").is_some_and(|reason| !reason.is_empty()) {
            continue;
        }
        let (mut file, mut count) = ((String::new(), String::new()), 0);
        for name in case.tests.split("; open: ").next().unwrap().split('`').skip(1).step_by(2) {
            if name.ends_with(".rs") {
                file = (name.to_owned(), fs::read_to_string(root().join(name)).unwrap_or_default());
            } else {
                missing.extend((!has_test(&file.1, name)).then(|| format!("{id}: {} has no test {name}", file.0)));
                count += 1;
            }
        }
        assert!(count > 0, "{DOCUMENT}, {id}: name a test, or write `none: ` and the reason");
    }
    assert!(missing.is_empty(), "{DOCUMENT} names tests that do not exist:\n{}", missing.join("\n"));
}

#[test]
fn case_ids_are_unique() {
    let mut seen = BTreeSet::new();
    for id in cases().into_iter().flat_map(|case| case.ids) {
        assert!(seen.insert(id.clone()), "{DOCUMENT}: the id {id} is used twice");
    }
    assert!(!seen.is_empty(), "{DOCUMENT} lists no cases");
}
