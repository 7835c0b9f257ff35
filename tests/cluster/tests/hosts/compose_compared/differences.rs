//! Compares the facts of two runs, and matches the differences against the allowed ones.

use std::collections::{BTreeMap, BTreeSet};

/// The limit on the number of reasons in `allowed.txt`.
pub(super) const MAX_ALLOWED: usize = 10;

/// The value of a fact that only the other side recorded.
const ABSENT: &str = "(absent)";

/// The values of the facts, by `STEP SERVICE: KEY`.
type Facts = BTreeMap<String, String>;

/// A fact with two values. As a pattern, `*` in a field stands for any text.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    fact: String,
    docker: String,
    ours: String,
}

impl Difference {
    pub(super) fn matches(&self, pattern: &Self) -> bool {
        matches_glob(&self.fact, &pattern.fact) && matches_glob(&self.docker, &pattern.docker) && matches_glob(&self.ours, &pattern.ours)
    }
}

fn matches_glob(text: &str, pattern: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return text == pattern };
    text.strip_prefix(prefix).is_some_and(|text| (0..=text.len()).filter_map(|start| text.get(start..)).any(|end| matches_glob(end, rest)))
}

/// Parses the output of the scenario. The values of a repeated fact are joined in their order.
pub(super) fn parse_facts(output: &str) -> Facts {
    let mut values: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for line in output.lines() {
        let (fact, value) = line.split_once(" = ").unwrap_or((line, ""));
        values.entry(fact).or_default().push(if value.is_empty() { "(empty)" } else { value });
    }
    values.into_iter().map(|(fact, values)| (fact.to_owned(), values.join("; "))).collect()
}

pub(super) fn compare(docker: &Facts, ours: &Facts) -> Vec<Difference> {
    let value = |facts: &Facts, fact: &String| facts.get(fact).map_or(ABSENT, String::as_str).to_owned();
    let all: BTreeSet<&String> = docker.keys().chain(ours.keys()).collect();
    let pairs = all.into_iter().map(|fact| Difference { fact: fact.clone(), docker: value(docker, fact), ours: value(ours, fact) });
    pairs.filter(|pair| pair.docker != pair.ours).collect()
}

/// Returns the patterns of each paragraph. A paragraph is a reason, followed by indented patterns.
pub(super) fn parse_allowed(text: &str) -> Vec<Vec<Difference>> {
    let parse_pattern = |line: &str| {
        let parts = line.split_once(" = ").and_then(|(fact, values)| Some((fact, values.split_once(" => ")?)));
        assert!(parts.is_some(), "this pattern does not have the form FACT = DOCKER => OURS: {line}");
        let (fact, (docker, ours)) = parts.unwrap_or_default();
        Difference { fact: fact.to_owned(), docker: docker.to_owned(), ours: ours.to_owned() }
    };
    let parse_paragraph = |paragraph: &str| {
        let patterns: Vec<Difference> = paragraph.lines().filter_map(|line| line.strip_prefix("  ")).map(parse_pattern).collect();
        assert!(!paragraph.starts_with(' ') && !patterns.is_empty(), "this entry needs a reason and a pattern: {paragraph}");
        patterns
    };
    text.split("\n\n").filter(|paragraph| !paragraph.starts_with('#')).map(parse_paragraph).collect()
}

/// Lists differences, with one line for those that several steps or services have in common.
pub(super) fn summarize(differences: &[&Difference]) -> String {
    let mut places: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for Difference { fact, docker, ours } in differences {
        let (place, key) = fact.split_once(": ").unwrap_or(("", fact));
        places.entry(format!("{key} = {docker} => {ours}")).or_default().push(place);
    }
    places.iter().map(|(difference, places)| format!("{difference}    [{}]\n", places.join(", "))).collect()
}

#[test]
fn changed_missing_and_reordered_facts_differ() {
    let docker = parse_facts("up a: same = 1\nup a: gone = \nup a: events = TERM\nup a: events = start\nup b: gone = \n");
    let ours = parse_facts("up a: same = 1\nup a: events = start\nup a: events = TERM\nup a: new = x = y\n");
    let differences = compare(&docker, &ours);
    let expected = [
        "events = TERM; start => start; TERM    [up a]\n",
        "gone = (empty) => (absent)    [up a, up b]\n",
        "new = (absent) => x = y    [up a]\n",
    ];
    assert_eq!(summarize(&differences.iter().collect::<Vec<_>>()), expected.concat());
}

#[test]
fn a_pattern_must_match_the_fact_and_both_values() {
    let allowed = parse_allowed("# A comment.\n\nA reason.\n  up *: MTU = 1500 => 14*\n");
    let is_allowed = |fact: &str, docker: &str, ours: &str| {
        Difference { fact: fact.to_owned(), docker: docker.to_owned(), ours: ours.to_owned() }.matches(&allowed[0][0])
    };
    assert!(is_allowed("up web: MTU", "1500", "1450"));
    assert!(!is_allowed("up web: MTU of lo", "1500", "1450"));
    assert!(!is_allowed("up web: MTU", "15000", "1450"));
    assert!(!is_allowed("up web: MTU", "1500", ABSENT));
}
