//! Property tests of the loader.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence;

use super::{layers, service};

/// Generates random text that is biased toward Compose syntax.
fn file() -> impl Strategy<Value = String> {
    let word = prop_oneof![
        prop::sample::select(vec![
            "services",
            "web",
            "image",
            "volumes",
            "ports",
            "extends",
            "include",
            "environment",
            "depends_on",
            "deploy",
            "networks",
            "x-a",
            "build",
            "&a",
            "*a",
            "<<",
            "!reset",
            "!override",
            "- ",
            "[",
            "]",
            "{",
            "}",
            ": ",
            ":",
            "\n",
            "\n  ",
            "\n    ",
            "---\n",
            "'",
            "\"",
            "|",
            "$A",
            "${A:-",
            "${",
            "$$",
            "}",
            "80",
            "8080:80",
            "0x1",
            "~",
            "null",
            "true",
            "1e3",
            "2024-01-01",
            "/a:/b",
            "a=b",
            ", ",
            "#",
            "\t",
            "%",
            "? ",
            "ä",
        ])
        .prop_map(ToOwned::to_owned),
        any::<String>(),
    ];
    prop::collection::vec(word, 0..40).prop_map(|words| words.concat())
}

/// Generates a random set of service keys, in random order.
fn keys() -> impl Strategy<Value = String> {
    let known = vec![
        "hostname: a",
        "command: a b",
        "environment: {A: 1}",
        "ports: ['80:80', '81-82']",
        "dns: 1.1.1.1",
        "tmpfs: [/a]",
        "build: .",
        "labels: [a]",
        "ulimits: {a: 1}",
        "volumes: ['/a:/b']",
        "extra_hosts: ['a:1.1.1.1']",
        "deploy: {replicas: 2}",
        "healthcheck: {test: a}",
        "devices: [/a]",
        "logging: {driver: a}",
        "networks: [default]",
        "gpus: all",
        "secrets: []",
        "init: true",
        "cap_add: [A]",
    ];
    prop::sample::subsequence(known, 0..8).prop_shuffle().prop_map(|keys| keys.join("\n"))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("regressions"))), ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_files_never_cause_a_panic_or_an_internal_error(one in file(), other in file()) {
        for texts in [vec![one.as_str()], vec![one.as_str(), other.as_str()]] {
            if let Err(problems) = layers(&texts) {
                let text = problems.to_string();
                prop_assert!(!text.is_empty() && !text.contains("does not match the model"), "{text}");
            }
        }
    }

    #[test]
    fn text_without_a_dollar_stays_as_it_is(text in "[^$\\p{Cc}\\p{Zl}\\p{Zp}\u{feff}]*") {
        let quoted = serde_json::Value::from(text.as_str()).to_string();
        let loaded = layers(&[&service(&format!("environment: {{A: {quoted}}}"))]).unwrap();
        prop_assert_eq!(&loaded.project.services["web"].environment, &BTreeMap::from([("A".to_owned(), Some(text))]));
    }

    #[test]
    fn merging_an_empty_or_identical_file_changes_nothing(keys in keys()) {
        let text = service(&keys);
        let alone = layers(&[&text]).unwrap().project;
        prop_assert_eq!(&layers(&[&text, ""]).unwrap().project, &alone);
        prop_assert_eq!(&layers(&[&text, "services: {web: {}}"]).unwrap().project, &alone);
        prop_assert_eq!(&layers(&[&text, &text]).unwrap().project, &alone);
        prop_assert_eq!(layers(&[&alone.to_yaml()]).unwrap().project.to_json(), alone.to_json());
    }
}
