//! Compares the image configuration and history of small builds with BuildKit's output.
//! `golden.jsonl` was generated with BuildKit from August 2026. The layer contents are compared in
//! tests that can run containers.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::collections::BTreeMap;

use cluster_dockerfile::{Base, Dockerfile, DockerfileError, ImageConfig, Options, StageState, Step};
use serde_json::{Value, json};

/// The cases that fail only when the build accesses files, which this crate does not do.
const FAIL_ONLY_WITH_FILES: [&str; 6] =
    ["user-unknown", "copy-missing", "copy-file-over-dir", "copy-chown-scratch", "ignore-explicit-copy", "run-fails"];

fn base() -> ImageConfig {
    let text = json!({ "Env": ["PATH=/bin:/usr/bin", "FROMBASE=1"], "Cmd": ["/bin/sh", "-l"], "WorkingDir": "/srv" });
    serde_json::from_value(text).unwrap()
}

/// Evaluates all required stages and returns the final image's configuration and history.
fn build(case: &Value) -> Result<(ImageConfig, Vec<String>), DockerfileError> {
    let arguments = case["args"].as_object().into_iter().flatten();
    let arguments: BTreeMap<_, _> = arguments.map(|(name, value)| (name.clone(), value.as_str().unwrap().to_owned())).collect();
    let target = case["target"].as_str().map(str::to_owned);
    let options = Options { arguments, target, architecture: "amd64".to_owned(), ..Options::default() };
    let recipe = Dockerfile::parse(case["dockerfile"].as_str().unwrap())?;
    let mut scenes: BTreeMap<usize, (StageState, Vec<String>)> = BTreeMap::new();
    for (place, base_of) in recipe.required_stages(&options)? {
        let (mut stage_state, mut history) = match base_of {
            Base::Scratch => (StageState::new(&recipe, &options, None)?, Vec::new()),
            Base::Image(_) => (StageState::new(&recipe, &options, Some(base()))?, Vec::new()),
            Base::Stage(other) => (scenes[&other].0.next_stage(), scenes[&other].1.clone()),
        };
        let triggers = stage_state.triggers()?;
        for instruction in triggers.iter().chain(&recipe.stages[place].instructions) {
            let done = stage_state.evaluate(instruction)?;
            let end = if done.step == Step::ConfigOnly { " [empty]" } else { "" };
            history.extend(done.history.map(|text| text + end));
        }
        scenes.insert(place, (stage_state, history));
    }
    let (stage_state, history) = scenes.pop_last().unwrap().1;
    Ok((stage_state.settings, history))
}

#[test]
fn image_config_and_history_match_buildkit() {
    let cases: Vec<Value> = include_str!("../golden.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut wrong = Vec::new();
    for case in &cases {
        let name = case["name"].as_str().unwrap();
        match (build(case), &case["error"]) {
            (Ok((settings, history)), Value::Null) => {
                let (mut expected, mut found) = (case["config"].clone(), json!(settings));
                // `ArgsEscaped` is a legacy field for Windows.
                expected.as_object_mut().unwrap().remove("ArgsEscaped");
                found.as_object_mut().unwrap().retain(|_, value| *value != json!([]));
                if found != expected {
                    wrong.push(format!("{name}: config\n  {found} instead of\n  {expected}"));
                }
                if json!(history) != case["history"] {
                    wrong.push(format!("{name}: history\n  {} instead of\n  {}", json!(history), case["history"]));
                }
            }
            (Ok(_), _) if FAIL_ONLY_WITH_FILES.contains(&name) => {}
            (Ok(_), error) => wrong.push(format!("{name}: expected an error: {error}")),
            (Err(_), Value::String(_)) => {}
            (Err(error), _) => wrong.push(format!("{name}: {error}")),
        }
    }
    assert!(wrong.is_empty(), "{} of {} cases differ:\n{}", wrong.len(), cases.len(), wrong.join("\n"));
}
