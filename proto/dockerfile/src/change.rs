//! Applies single instructions to an existing image, for `commit --change`. The instructions can
//! change the image's configuration, but not its files.

use crate::{Dockerfile, DockerfileError, ImageConfig, Options, StageState, Step};

/// Applies `instructions`, one per string, and returns the resulting image configuration.
///
/// # Errors
/// Returns the first invalid instruction, with its 1-based position as the line number.
pub fn apply_changes(settings: ImageConfig, instructions: &[String]) -> Result<ImageConfig, DockerfileError> {
    if let Some(line) = instructions.iter().position(|text| text.trim().is_empty() || text.contains('\n')) {
        return Err(DockerfileError { line: line + 1, what: "expected exactly one instruction, such as CMD [\"sh\"]".to_owned() });
    }
    // Do not count the `FROM` line that is prepended below.
    let his = |problem: DockerfileError| DockerfileError { line: problem.line.saturating_sub(1).max(1), ..problem };
    let recipe = Dockerfile::parse(&format!("FROM scratch\n{}", instructions.join("\n"))).map_err(his)?;
    if let Some(other) = recipe.stages.get(1) {
        return Err(his(DockerfileError { line: other.line, what: "FROM is not allowed here".to_owned() }));
    }
    let mut stage_state = StageState::new(&recipe, &Options::default(), Some(settings))?;
    for instruction in recipe.stages.iter().flat_map(|stage| &stage.instructions) {
        let done = stage_state.evaluate(instruction).map_err(his)?;
        if matches!(done.step, Step::Run(_) | Step::Copy(_)) {
            let what = "instructions that change files are not allowed here: use CMD, ENTRYPOINT, \
             ENV, EXPOSE, LABEL, ONBUILD, USER, VOLUME or WORKDIR"
                .to_owned();
            return Err(his(DockerfileError { line: instruction.line, what }));
        }
    }
    Ok(stage_state.settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(instructions: &[&str]) -> Result<ImageConfig, DockerfileError> {
        let env = vec!["A=1".to_owned()];
        let settings = ImageConfig { env, cmd: vec!["old".to_owned()], working_dir: "/srv".to_owned(), ..ImageConfig::default() };
        apply_changes(settings, &instructions.iter().map(|&text| text.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn instructions_change_the_image_config() {
        let all =
            ["CMD [\"new\"]", "env A=2 B=$A", "EXPOSE 80 53/udp", "LABEL a=b", "USER app", "VOLUME /data", "WORKDIR sub", "ONBUILD RUN x"];
        let found = changed(&all).unwrap();
        assert_eq!((found.cmd, found.env, found.user.as_str()), (vec!["new".to_owned()], vec!["A=2".to_owned(), "B=1".to_owned()], "app"));
        assert_eq!((found.working_dir.as_str(), found.on_build), ("/srv/sub", vec!["RUN x".to_owned()]));
        assert_eq!(found.exposed_ports.into_keys().collect::<Vec<_>>(), ["53/udp", "80/tcp"]);
        assert_eq!((found.labels.len(), found.volumes.len()), (1, 1));
        // As in a Dockerfile, a new ENTRYPOINT clears the inherited CMD.
        assert_eq!(changed(&["ENTRYPOINT [\"x\"]"]).unwrap().cmd, Vec::<String>::new());
    }

    #[test]
    fn invalid_instructions_are_reported_by_position() {
        let line = |instructions| changed(instructions).unwrap_err().line;
        assert_eq!(line(&["USER a", "RUN x"]), 2);
        assert_eq!(line(&["USER a", "USER b", "COPY a b"]), 3);
        assert_eq!(line(&["FROM x"]), 1);
        assert_eq!(line(&["USER a", ""]), 2);
        assert_eq!(line(&["USER a\nUSER b"]), 1);
        assert_eq!(line(&["HELLO x"]), 1);
    }
}
