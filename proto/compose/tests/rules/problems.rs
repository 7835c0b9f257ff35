//! Tests of error messages and size limits.

use super::{layers, service};

fn problems(text: &str) -> String {
    layers(&[text]).unwrap_err().to_string()
}

#[test]
fn all_errors_in_a_file_are_reported_together() {
    let text = "
services:
  web:
    imagee: nginx
    restart: false
    ports: [\"80:eighty\", 8080]
    mem_limit: ${LIMIT}
    deploy:
      replica: 3
      update_config: {order: stop}
    volumes:
      - dta:/data
    depends_on: [bd]
  db:
    image: postgres
    environment:
      - PASSWORD: secret
volumes:
  data:
";
    insta::assert_snapshot!(problems(text));
}

#[test]
fn a_yaml_syntax_error_reports_its_line() {
    insta::assert_snapshot!(problems("services:\n  web:\n    image: x\n   user: y\n"));
}

#[test]
fn non_string_and_duplicate_keys_are_rejected() {
    insta::assert_snapshot!(problems("services:\n  web: {image: x}\n  80: {image: y}\n  web:\n    image: z\n"));
}

#[test]
fn source_locations_remain_available_after_loading() {
    let loaded = layers(&[&service("ports: [\"80:80\"]\nlogging:\n  driver: syslog")]).unwrap();
    let problem = loaded.diagnostic("services.web.ports[0].host_ip", "no port below 1024 can be published");
    insta::assert_snapshot!(problem);
    assert_eq!(loaded.location("services.web.logging.options.tag").unwrap().line, 5);
    assert!(loaded.location("networks.none").is_none() || loaded.location("networks.none") == loaded.location(""));
}

#[test]
fn yaml_bombs_and_excessive_nesting_are_rejected() {
    let deep = |levels: usize| format!("services: {{web: {{image: x}}}}\nx-a: {}{}", "[".repeat(levels), "]".repeat(levels));
    assert!(layers(&[&deep(95)]).is_ok());
    assert!(problems(&deep(105)).contains("levels"));
    let ports: Vec<String> = (0..3).map(|number| format!("- 127.0.0.{number}:1-65535:1-65535")).collect();
    assert!(problems(&service(&format!("ports:\n{}", ports.join("\n")))).contains("500000 YAML values"));
    let mut bomb = "x-0: &x0 [a, a, a, a, a, a, a, a, a, a]\n".to_owned();
    for level in 1..20 {
        let last = level - 1;
        bomb += &format!("x-{level}: &x{level} [{}]\n", vec![format!("*x{last}"); 10].join(", "));
    }
    assert!(problems(&bomb).contains("100000 YAML values"));
    for deep in ["[", "{a: ", "- ", "? "] {
        assert!(!problems(&deep.repeat(50_000)).is_empty());
    }
}
