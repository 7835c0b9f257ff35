//! Loads complete projects and compares the results with those of Docker Compose.
//!
//! The projects are in `tests/cases`, unless `COMPOSE_CORPUS` names a directory with the same
//! layout.

#![expect(clippy::print_stdout, clippy::expect_used, reason = "this test prints statistics, and fails if it cannot read the corpus")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, stack};
use cluster_compose::{Diagnostics, FileSystem, LoadRequest, LoadedProject, load};
use cluster_decide::networking::routes::labels;
use cluster_decide::validate;
use cluster_types::{MountKind, RoutingConfig, ServiceSpec};
use serde_json::Value;

/// The cases that intentionally differ from Compose: project, case and reason.
const KNOWN_DIFFERENCES: &[(&str, &str, &str)] = &[];

fn corpus() -> PathBuf {
    std::env::var_os("COMPOSE_CORPUS").map_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases"), PathBuf::from)
}

/// One row of `sets.tsv`.
struct TestCase {
    project: String,
    name: String,
    files: Vec<String>,
    env_files: Vec<String>,
    variables: BTreeMap<String, String>,
    create: Vec<(String, String)>,
    verdict: String,
}

fn test_cases() -> Vec<TestCase> {
    let table = fs::read_to_string(corpus().join("sets.tsv")).expect("the corpus should contain sets.tsv");
    let words = |text: &str| text.split_whitespace().map(ToOwned::to_owned).collect::<Vec<_>>();
    let pairs = |text: &str, sign: &str| {
        text.split_whitespace()
            .filter_map(|pair| pair.split_once(sign))
            .map(|(one, other)| (one.to_owned(), other.to_owned()))
            .collect::<Vec<_>>()
    };
    let row = |line: &str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let field = |index: usize| fields.get(index).copied().unwrap_or_default();
        TestCase {
            project: field(0).to_owned(),
            name: field(1).to_owned(),
            files: words(field(2)),
            env_files: words(field(3)),
            variables: pairs(field(4), "=").into_iter().collect(),
            create: pairs(field(5), "<="),
            verdict: field(6).to_owned(),
        }
    };
    table.lines().skip(1).map(row).collect()
}

/// A project's directory, with the extra files that its test case creates.
struct Project<'a> {
    root: PathBuf,
    create: &'a [(String, String)],
}

impl Project<'_> {
    fn path(&self) -> String {
        self.root.to_string_lossy().into_owned()
    }
}

impl FileSystem for Project<'_> {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        let relative = path.strip_prefix(&format!("{}/", self.path())).unwrap_or(path);
        // The source of a copy is in the same directory, and may itself be a created file.
        let made = self.create.iter().find(|(name, _)| name == relative);
        let path = match made {
            Some((_, from)) if from == "empty" => return Ok(Some(Vec::new())),
            Some((_, from)) => return self.read(&Path::new(path).with_file_name(from).to_string_lossy()),
            None => PathBuf::from(path),
        };
        if path.exists() { fs::read(path).map(Some).map_err(|fault| fault.to_string()) } else { Ok(None) }
    }
}

fn run(set: &TestCase) -> Result<LoadedProject, Diagnostics> {
    let project = Project { root: corpus().join(&set.project), create: &set.create };
    let request = LoadRequest {
        directory: project.path(),
        files: set.files.clone(),
        env_files: set.env_files.clone(),
        profiles: vec!["*".to_owned()],
        variables: set.variables.clone(),
        home: Some("/home/user".to_owned()),
        ..LoadRequest::default()
    };
    load(&request, &project)
}

/// A file system with a single in-memory file.
struct Printed(String);

impl FileSystem for Printed {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok((path == "/printed.yaml").then(|| self.0.clone().into_bytes()))
    }
}

/// Checks that the printed YAML loads to the same project, and returns the difference if not.
fn round_trip_difference(loaded: &LoadedProject) -> Option<String> {
    let request = LoadRequest {
        directory: "/".to_owned(),
        files: vec!["printed.yaml".to_owned()],
        profiles: vec!["*".to_owned()],
        ..LoadRequest::default()
    };
    match load(&request, &Printed(loaded.project.to_yaml())) {
        Ok(other) => difference("printed as YAML", &other.project.to_json(), &loaded.project.to_json()),
        Err(problems) => Some(format!("printed as YAML: {problems}")),
    }
}

/// Describes the first difference between two values.
fn difference(path: &str, ours: &Value, theirs: &Value) -> Option<String> {
    match (ours, theirs) {
        _ if ours == theirs => None,
        (Value::Object(one), Value::Object(other)) => {
            let mut keys: Vec<&String> = one.keys().chain(other.keys()).collect();
            keys.sort();
            keys.into_iter()
                .find_map(|key| {
                    difference(&format!("{path}.{key}"), one.get(key).unwrap_or(&Value::Null), other.get(key).unwrap_or(&Value::Null))
                })
                .or_else(|| Some(format!("{path}: a key is null on one side and missing on the other")))
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            let mut items = one.iter().zip(other).enumerate();
            items.find_map(|(index, (one, other))| difference(&format!("{path}[{index}]"), one, other))
        }
        _ => Some(format!("{path}: {ours} is not {theirs}")),
    }
}

#[test]
fn real_projects_load_as_compose_loads_them() {
    let (mut equal, mut refused, mut meant, mut wrong) = (0, 0, 0, Vec::new());
    for set in test_cases() {
        let name = format!("{}/{}", set.project, set.name);
        let known = KNOWN_DIFFERENCES.iter().any(|(project, other, _)| *project == set.project && *other == set.name);
        let fault = match (run(&set), set.verdict.as_str()) {
            (Ok(loaded), "ok") => {
                let root = corpus().join(&set.project).to_string_lossy().into_owned();
                let parent = corpus().to_string_lossy().into_owned();
                let ours = loaded.project.to_json().to_string().replace(&root, "/PROJECT").replace(&parent, "/PARENT");
                let ours = serde_json::from_str(&ours).expect("JSON");
                let golden = corpus().join("golden").join(&set.project).join(format!("{}.json", set.name));
                let theirs = serde_json::from_str(&fs::read_to_string(golden).expect("the golden file should exist")).expect("JSON");
                difference("", &ours, &theirs).or_else(|| round_trip_difference(&loaded))
            }
            (Err(problems), "ok") => Some(problems.0[0].to_string()),
            (Ok(_), verdict) => Some(format!("loaded, but Compose rejects it: {verdict}")),
            (Err(problems), verdict) => {
                println!("{name}, rejected by Compose with: {verdict}\n{problems}\n");
                refused += 1;
                let placed = problems.0.iter().all(|problem| problem.place.is_some());
                if placed { continue } else { Some("rejected without a source location".to_owned()) }
            }
        };
        match fault {
            None => equal += 1,
            Some(_) if known => meant += 1,
            Some(fault) => wrong.push(format!("{name}\n  {fault}")),
        }
    }
    println!("{equal} equal, {meant} with a known difference, {refused} rejected with a source location, {} wrong", wrong.len());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(equal > 0 && refused > 0, "the cases must include accepted and rejected projects");
}

/// Files that were omitted from the corpus are treated as non-empty files.
impl LocalFiles for Project<'_> {
    fn read_entry(&self, path: &str) -> Result<LocalEntry, String> {
        match fs::metadata(path) {
            Ok(about) if about.is_dir() => Ok(LocalEntry::Directory),
            _ => Ok(LocalEntry::File(vec![b'x'])),
        }
    }

    fn read_tree(&self, path: &str) -> Result<Option<LocalTree>, String> {
        let entry = self.read_entry(path)?;
        let is_file = matches!(entry, LocalEntry::File(..));
        Ok((entry != LocalEntry::Missing).then(|| LocalTree {
            is_file,
            digest: "0".to_owned(),
            data: Some(vec![0]),
            ..LocalTree::default()
        }))
    }
}

/// Every project converts to a stack, or reports the unsupported features with their locations.
#[test]
fn real_projects_convert_to_stacks_or_report_diagnostics() {
    let (mut stacks, mut sockets, mut reasons) = (0, 0, BTreeMap::<String, (usize, usize)>::new());
    let accepted: Vec<TestCase> = test_cases().into_iter().filter(|set| set.verdict == "ok").collect();
    for set in &accepted {
        let project = Project { root: corpus().join(&set.project), create: &set.create };
        let loaded = run(set).expect("the project should load");
        match stack(&loaded, &project) {
            Ok(stack) => {
                assert_eq!(stack.services.len(), loaded.project.services.len(), "{}/{}", set.project, set.name);
                stacks += 1;
                let mut mounts = stack.services.iter().flat_map(|service| &service.spec.task.container.mounts);
                sockets +=
                    usize::from(mounts.any(|mount| matches!(&mount.kind, MountKind::Bind { source } if source.ends_with("/docker.sock"))));
            }
            Err(problems) => {
                let placed = problems.0.iter().all(|problem| problem.place.is_some() && !problem.what.is_empty());
                assert!(placed, "{}/{}: {problems}", set.project, set.name);
                // Each reason counts once per project, regardless of the names in it.
                let words = |problem: &cluster_compose::Diagnostic| match problem.what.split([':', ',']).next().unwrap_or_default() {
                    text if text.ends_with("has no image") => "a service has no image".to_owned(),
                    text => text.to_owned(),
                };
                let mut said: Vec<String> = problems.0.iter().map(words).collect();
                said.sort();
                said.dedup();
                let is_alone = usize::from(said.len() == 1);
                for reason in said {
                    let (all, alone) = reasons.entry(reason).or_default();
                    (*all, *alone) = (*all + 1, *alone + is_alone);
                }
            }
        }
    }
    let mut reasons: Vec<((usize, usize), String)> = reasons.into_iter().map(|(reason, counts)| (counts, reason)).collect();
    reasons.sort_by(|one, other| other.cmp(one));
    println!("{sockets} stacks mount the Docker socket");
    println!("{stacks} of {} projects convert; reasons for the others (projects affected, projects with no other reason):", accepted.len());
    reasons.iter().for_each(|((all, alone), reason)| println!("{all:4} {alone:4} {reason}"));
    assert!(stacks > accepted.len() / 4, "{stacks} of {}", accepted.len());
}

/// Classifies how one Traefik label is handled. It is part of a route if changing its value changes
/// the result.
fn label_outcome(key: &str, spec: &ServiceSpec, stack: &[&ServiceSpec]) -> &'static str {
    let read = |spec: &ServiceSpec| labels::read(spec, stack, &RoutingConfig::default());
    let with =
        |value: &str| ServiceSpec { labels: spec.labels.clone().into_iter().chain([(key.into(), value.into())]).collect(), ..spec.clone() };
    let (given, key) = (read(spec), key.to_lowercase());
    let wrong = validate::service(&ServiceSpec { routes: given.routes.clone(), ..spec.clone() });
    match given.problems.first() {
        Some(problem) if problem.reason.contains("Traefik v1") => {
            "on a service with Traefik v1 labels: rejected with a suggested replacement"
        }
        Some(_) => "on a service that is rejected with a reason",
        None if wrong.iter().any(|problem| problem.field.starts_with("routes")) => {
            "on a service with an invalid host or password: rejected"
        }
        None if given.notes.iter().any(|note| note.contains(&key)) => "named in a note",
        None if given.routes.is_empty() && !given.notes.is_empty() => "on a service without a route: explained in a note",
        // Any certificate resolver name is accepted.
        None if key.contains(".tls") || ["false", "7"].iter().any(|value| read(&with(value)) != given) => "part of a route",
        None => panic!("{key} of {} is silently dropped", spec.name),
    }
}

#[test]
fn every_traefik_label_gives_a_route_or_a_diagnostic() {
    let mut fates = BTreeMap::<&str, usize>::new();
    for set in test_cases().iter().filter(|set| set.verdict == "ok") {
        let specs = run(set).expect("the project should load").project.services.into_iter().map(|(name, service)| {
            let labels = service.labels.into_iter().chain(service.deploy.unwrap_or_default().labels);
            ServiceSpec { name, labels: labels.filter(|(key, _)| key.starts_with("traefik.")).collect(), ..ServiceSpec::default() }
        });
        let specs: Vec<ServiceSpec> = specs.collect();
        let stack: Vec<&ServiceSpec> = specs.iter().collect();
        for spec in &specs {
            labels::read(spec, &stack, &RoutingConfig::default())
                .problems
                .iter()
                .for_each(|problem| println!("{}: {problem}", set.project));
            spec.labels.keys().for_each(|key| *fates.entry(label_outcome(key, spec, &stack)).or_default() += 1);
        }
    }
    fates.iter().for_each(|(fate, count)| println!("{count:5} {fate}"));
    assert!(fates["part of a route"] > 5 && fates.len() >= 4, "{fates:?}");
}
