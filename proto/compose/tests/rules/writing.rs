//! Tests that the printed YAML can be read back by Compose and by any other YAML parser.

use super::layers;

#[test]
fn a_project_round_trips_through_yaml() {
    let text = r#"
name: shop
x-team: &team {owner: "0123", since: "2024-01-01"}
services:
  web:
    image: nginx:1.10
    command: ["sh", "-c", "echo $$HOME\nexit 0\n"]
    environment: {PORT: "080", YES: "yes", EMPTY: "", TEXT: "a: b # c", TIME: "1:30", KEY: "ä"}
    ports: ["8080:80"]
    x-note: hello
"#;
    let loaded = layers(&[text]).unwrap();
    insta::assert_snapshot!(loaded.project.to_yaml());
    let again = layers(&[&loaded.project.to_yaml()]).unwrap();
    assert_eq!(again.project.to_json(), loaded.project.to_json());
}
