//! Tests of file encodings and line ends.

use std::cell::RefCell;
use std::collections::BTreeMap;

use cluster_compose::{Diagnostics, FileSystem, LoadedProject, load};
use serde_json::json;

use super::request;

/// Files that can be read only once, like pipes.
struct Pipes(RefCell<BTreeMap<String, Vec<u8>>>);

impl FileSystem for Pipes {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(self.0.borrow_mut().get_mut(path).map(std::mem::take))
    }
}

fn load_files(compose: &[u8], variables: &[u8]) -> Result<LoadedProject, Diagnostics> {
    let files = [("compose.yaml", compose), (".env", variables), ("env", variables), ("labels", variables)];
    load(&request(&[]), &Pipes(RefCell::new(files.map(|(name, bytes)| (format!("/project/{name}"), bytes.to_vec())).into())))
}

const COMPOSE: &str = "services:\n  a:\n    image: x\n    user: |\n      $A\n      $B\n    env_file: env\n    label_file: labels\n";

const ENCODINGS: [fn(&str) -> Vec<u8>; 4] = [
    |text| text.as_bytes().to_vec(),
    |text| format!("\u{feff}{text}").into_bytes(),
    |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
];

#[test]
fn every_encoding_and_line_end_gives_the_same_project_and_locations() {
    for encode in ENCODINGS {
        for line_end in ["\n", "\r\n", "\r"] {
            let encode = |text: &str| encode(&text.replace('\n', line_end));
            let loaded = load_files(&encode(COMPOSE), &encode("A=ä😀\n# comment\nB=2\n")).unwrap();
            let (service, values) = (&loaded.project.to_json()["services"]["a"], json!({"A": "ä😀", "B": "2"}));
            assert_eq!([&service["user"], &service["environment"], &service["labels"]], [&json!("ä😀\n2\n"), &values, &values]);
            let place = loaded.location("services.a.image").unwrap();
            assert_eq!((place.line, place.column, place.line_text()), (3, 12, "    image: x"));
            assert_eq!(loaded.location("services").unwrap().column, 1);
        }
    }
}

#[test]
fn a_carriage_return_inside_a_value_is_kept() {
    let loaded = load_files(COMPOSE.as_bytes(), b"A=1\r2\nB=3\n").unwrap();
    assert_eq!(loaded.project.services["a"].labels["A"], "1\r2");
}

#[test]
fn invalid_bytes_in_an_environment_file_matter_only_in_values() {
    assert!(load_files(COMPOSE.as_bytes(), b"# \xe4\nA=1\nB=2").unwrap().warnings.is_empty());
    let warnings = load_files(COMPOSE.as_bytes(), b"A=1\nB=\xe4").unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.what.starts_with("the value of B in labels:2 is not valid UTF-8")), "{warnings:?}");
}

#[test]
fn an_undecodable_file_is_rejected_with_the_cause() {
    let cases: [(&[u8], &str); 4] = [
        (b"a: 1\n# \xe4\n", "line 2 is not valid UTF-8"),
        (b"\xff\xfea\0:", "not valid UTF-16"),
        (b"\xfe\xff\xd8\0\0a", "not valid UTF-16"),
        (b"a\0:\0", "NUL bytes"),
    ];
    for (bytes, cause) in cases {
        let errors = load_files(bytes, b"").unwrap_err().to_string();
        assert!(errors.contains(cause), "{errors}");
    }
}
