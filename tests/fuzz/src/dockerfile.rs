//! Fuzzes the parsing and evaluation of Dockerfiles. Each input must be evaluated or rejected
//! without a panic, and a stage may be based only on one that was evaluated before it.

use std::collections::BTreeMap;

use cluster_dockerfile::{Base, Dockerfile, DockerfileError, ImageConfig, Options, StageState, decode};

use crate::Target;

pub(crate) fn open() -> Target {
    let arguments = BTreeMap::from([("VERSION".to_owned(), "1.2".to_owned())]);
    let options = Options { arguments, architecture: "amd64".to_owned(), ..Options::default() };
    Box::new(move |input| {
        if let Ok(text) = decode(input) {
            let _ = evaluate(&text, &options).map_err(|error| error.to_string());
        }
    })
}

/// Evaluates the stages as the builder does, but runs none of their steps.
fn evaluate(text: &str, options: &Options) -> Result<(), DockerfileError> {
    let dockerfile = Dockerfile::parse(text)?;
    let mut finished: BTreeMap<usize, StageState> = BTreeMap::new();
    for (index, base) in dockerfile.required_stages(options)? {
        dockerfile.check_platform(index, options)?;
        let mut state = match base {
            Base::Scratch => StageState::new(&dockerfile, options, None)?,
            Base::Image(_) => StageState::new(&dockerfile, options, Some(ImageConfig::default()))?,
            Base::Stage(earlier) => finished.get(&earlier).expect("a base stage is evaluated first").next_stage(),
        };
        let stage = dockerfile.stages.get(index).expect("a required stage exists");
        for instruction in state.triggers()?.iter().chain(&stage.instructions) {
            state.evaluate(instruction)?;
        }
        finished.insert(index, state);
    }
    Ok(())
}
