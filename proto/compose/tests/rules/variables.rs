//! Tests of variable sources, precedence and interpolation.

use std::collections::BTreeMap;

use cluster_compose::load;

use super::{Files, layers, request, service};

fn environment(files: &[(&str, &str)], shell: &[(&str, &str)]) -> BTreeMap<String, Option<String>> {
    let mut request = request(&["compose.yaml"]);
    request.variables = shell.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let loaded = load(&request, &Files::new(files)).unwrap_or_else(|problems| panic!("{problems}"));
    loaded.project.services["web"].environment.clone()
}

#[test]
fn the_shell_overrides_dotenv_and_environment_overrides_env_file() {
    let text = service(
        "env_file: [one.env, {path: two.env, format: raw}, {path: none.env, required: false}]\nenvironment: [OWN=$FROM_DOT, SHELL_VAR, GONE]",
    );
    let files = [
        ("compose.yaml", text.as_str()),
        (".env", "FROM_DOT=dot\nSHELL_VAR=dot"),
        ("one.env", "A=1\nB=\"$FROM_DOT $OWN\"\nOWN=file\nGONE=file"),
        ("two.env", "A=\"2\""),
    ];
    let found = environment(&files, &[("SHELL_VAR", "shell")]);
    let value = |text: &str| Some(text.to_owned());
    let expected = [
        ("A", value("\"2\"")),
        ("B", value("dot dot")),
        // A bare name takes the project's variable. If there is none, the variable is unset, even
        // if an `env_file` defines it.
        ("GONE", None),
        ("OWN", value("dot")),
        ("SHELL_VAR", value("shell")),
    ];
    assert_eq!(found, expected.map(|(name, value)| (name.to_owned(), value)).into());
}

#[test]
fn explicit_env_files_replace_the_default_dotenv_file() {
    let text = service("hostname: $A-$B");
    let files = Files::new(&[("compose.yaml", &text), (".env", "A=dot\nB=dot"), ("1.env", "A=1\nB=1"), ("2.env", "A=2")]);
    let mut request = request(&["compose.yaml"]);
    request.env_files = vec!["1.env".to_owned(), "2.env".to_owned()];
    assert_eq!(load(&request, &files).unwrap().project.services["web"].hostname, "2-1");
}

#[test]
fn a_value_is_not_interpolated_twice() {
    let found = environment(&[("compose.yaml", &service("environment: ['A=$A', 'B=$$A']"))], &[("A", "x$$y$A")]);
    assert_eq!(found["A"].as_deref(), Some("x$$y$A"));
    assert_eq!(found["B"].as_deref(), Some("$A"));
}

#[test]
fn yaml_value_coercions_produce_warnings() {
    let loaded = layers(&[&service("environment: {A: 1.10, B: 3, C: '010'}\ntty: on")]).unwrap();
    let texts: Vec<&str> = loaded.warnings.iter().map(|warning| warning.what.as_str()).collect();
    assert_eq!(texts, ["1.10 is interpreted as \"1.1\" in services.web.environment.A", "on is interpreted as true in services.web.tty"]);
}

#[test]
fn an_unset_variable_causes_only_one_warning() {
    let loaded = layers(&[&service("hostname: a$NONE\nlabels: [a=$NONE]\nuser: ${NONE:-x}")]).unwrap();
    let texts: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
    assert_eq!(texts.len(), 1, "{texts:?}");
    assert!(texts[0].contains("1.yaml:4:"), "{texts:?}");
}

/// Loads a service of the project `project`, which has a secret and a plain stored variable. Its previews have another.
fn with_stored(keys: &str, preview: Option<&str>) -> Result<cluster_compose::LoadedProject, cluster_compose::Diagnostics> {
    let mut request = request(&["compose.yaml"]);
    let own = [("KEY".to_owned(), None), ("HOST".to_owned(), Some("stored".to_owned()))];
    let for_previews = [("HOST".to_owned(), Some("preview".to_owned()))];
    request.stored = [("project".to_owned(), own.into()), ("project-previews".to_owned(), for_previews.into())].into();
    request.preview = preview.map(str::to_owned);
    load(&request, &Files::new(&[("compose.yaml", &service(keys)), (".env", "KEY=local\nHOST=local\nLOCAL=local")]))
}

#[test]
fn stored_variables_override_dotenv_and_a_preview_gets_neither() {
    let keys = "env_file: .env\nenvironment: ['ALL=${KEY:-none} $HOST ${LOCAL:-none}']";
    let found = |preview| {
        let variables = with_stored(keys, preview).unwrap().project.services["web"].environment.clone();
        Vec::from_iter(variables.into_iter().map(|(name, value)| format!("{name}={}", value.unwrap())))
    };
    assert_eq!(found(None), ["ALL=${stored:KEY} stored local", "HOST=stored", "KEY=${stored:KEY}", "LOCAL=local"]);
    assert_eq!(found(Some("pr-1")), ["ALL=none preview none", "HOST=preview"]);
}

#[test]
fn a_secret_variable_is_refused_where_no_node_would_fill_it_in() {
    for keys in ["hostname: $KEY", "labels: {command: $KEY}", "build: {context: ., args: [KEY]}", "volumes: ['/$KEY']"] {
        assert!(with_stored(keys, None).unwrap_err().to_string().contains("the stored variable KEY is secret"), "{keys}");
    }
    for keys in ["command: run $KEY", "healthcheck: {test: check $KEY}", "hostname: $HOST"] {
        assert!(with_stored(keys, None).is_ok(), "{keys}");
    }
}

#[test]
fn a_preview_is_recognized_wherever_its_name_is_given_and_no_file_of_it_reads_dotenv() {
    let web = service("environment: ['KEY=${KEY:-none}']\nvolumes: ['data:/data']") + "volumes: {data: {name: orders}}";
    let found = |shell: &str, dotenv: &str, top: &str| {
        let mut request = request(&["compose.yaml"]);
        request.previews = [("pr-1".to_owned(), "shop".to_owned())].into();
        request.variables.extend(shell.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())));
        let (main, dotenv) = (format!("{top}\ninclude: [web.yaml]"), format!("KEY=live\n{dotenv}"));
        let loaded = load(&request, &Files::new(&[("compose.yaml", &main), ("web.yaml", &web), (".env", &dotenv)])).unwrap();
        let key = loaded.project.services["web"].environment["KEY"].clone().unwrap();
        format!("{:?} {} {key}", loaded.preview_of, loaded.project.volumes["data"].name)
    };
    let name = "COMPOSE_PROJECT_NAME=pr-1";
    assert_eq!([found(name, "", ""), found("", name, ""), found("", "", "name: pr-1")], [r#"Some("shop") pr-1_data none"#; 3]);
    assert_eq!(found("", "", "name: pr-2"), "None orders live");
}
