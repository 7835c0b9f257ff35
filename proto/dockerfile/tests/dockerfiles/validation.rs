//! Tests that invalid and excessive Dockerfiles are rejected with a short message that names the
//! cause, and that large but plausible ones are accepted.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::collections::BTreeMap;

use cluster_dockerfile::limits::{MAX_FILE_BYTES, MAX_NESTING, MAX_QUOTED_CHARS, MAX_STAGES};
use cluster_dockerfile::{Base, Dockerfile, DockerfileError, ImageConfig, Network, Options, StageState, Step};

/// Evaluates the required stages and returns the last one.
fn evaluate(text: &str) -> Result<StageState, DockerfileError> {
    let (dockerfile, options) = (Dockerfile::parse(text)?, Options::default());
    let mut states: BTreeMap<usize, StageState> = BTreeMap::new();
    for (index, base) in dockerfile.required_stages(&options)? {
        let mut state = match base {
            Base::Stage(other) => states[&other].next_stage(),
            Base::Scratch | Base::Image(_) => StageState::new(&dockerfile, &options, None)?,
        };
        for instruction in state.triggers()?.iter().chain(&dockerfile.stages[index].instructions) {
            state.evaluate(instruction)?;
        }
        states.insert(index, state);
    }
    Ok(states.pop_last().unwrap().1)
}

fn assert_rejected(instructions: &str, cause: &str) {
    let error =
        evaluate(&format!("FROM scratch AS s0\n{instructions}")).map(drop).err().unwrap_or_else(|| panic!("expected: {cause}")).what;
    assert!(error.contains(cause), "expected `{cause}` in: {error}");
    assert!(error.chars().count() <= MAX_QUOTED_CHARS + 1, "{error}");
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(|number| line(number) + "\n").collect()
}

/// Defines `A0` to `A{levels}`, each ten times as long as the one before.
fn growing(instruction: &str, levels: usize) -> String {
    format!("{instruction} A0=aaaaa\n") + &lines(levels, |n| format!("{instruction} A{}={}", n + 1, format!("${{A{n}}}").repeat(10)))
}

fn nested(depth: usize) -> String {
    format!("ENV A={}x{}", "${B:-\"".repeat(depth), "\"}".repeat(depth))
}

#[test]
fn expansion_is_limited() {
    let large = growing("ENV", 5);
    assert_rejected(&nested(MAX_NESTING + 1), "nested more than 64 levels");
    assert_rejected(&nested(10_000), "nested more than 64 levels");
    assert_rejected(&format!("COPY <<E /f\n{}\nE", "${B:-".repeat(10_000)), "nested more than 64 levels");
    assert_rejected(&growing("ENV", 12), "more than 1 MiB");
    assert_rejected(&format!("{large}COPY <<E /f\n$A5$A5$A5\nE"), "more than 1 MiB");
    assert_rejected(&format!("{large}ENV B=${{A3//a/$A3}}"), "more than 1 MiB");
    assert_rejected(&format!("{large}ENV B=${{A4//*b/c}}"), "comparisons");
    assert_rejected(&format!("{large}ENV B=$A5 C=$A5 D=$A5 E=$A5\nRUN true"), "larger than 2 MiB");
    assert!(evaluate(&(growing("ARG", 12) + "FROM scratch")).unwrap_err().what.contains("more than 1 MiB"));
}

#[test]
fn the_total_size_is_limited_across_instructions_and_stages() {
    let large = growing("ENV", 5);
    for repeated in [
        lines(1_000, |n| format!("LABEL l{n}=$A5")),
        lines(1_000, |_| "LABEL l=${A5:+}".to_owned()),
        lines(1_000, |_| "RUN true".to_owned()),
        lines(900, |n| format!("FROM s{n} AS s{}", n + 1)),
        format!("SHELL [\"{}\"]\n{}", "s".repeat(500_000), "RUN a\n".repeat(1_000)),
        format!("EXPOSE {}", "1-65535 ".repeat(1_000)),
    ] {
        assert_rejected(&format!("{large}{repeated}"), "more than 64 MiB in total");
    }
}

#[test]
fn the_structure_is_limited() {
    assert_rejected(&"#".repeat(MAX_FILE_BYTES), "the Dockerfile is larger than the limit of 1 MiB");
    assert_rejected(&"FROM a\n".repeat(MAX_STAGES), "more than 1000 stages");
    assert_rejected(&format!("RUN {}a", "--mount=a ".repeat(1_000)), "more than 256 flags");
    assert_rejected(&format!("COPY {}/", "a ".repeat(1_001)), "more than 1000 sources");
    assert_rejected(&lines(10_001, |n| format!("ARG A{n}")), "more than 10000 variables");
    assert_rejected(&"WORKDIR a\n".repeat(300), "nested more than 256 levels");
    assert_rejected(&format!("COPY a /{}", "b".repeat(5_000)), "longer than 4096 bytes");
    assert_rejected(&format!("FROM {}", "b".repeat(5_000)), "longer than 4096 bytes");
    assert_rejected(&"X".repeat(100_000), "unknown instruction");
    let base = ImageConfig { on_build: vec!["RUN true".repeat(1_000); 200], ..ImageConfig::default() };
    let mut state = StageState::new(&Dockerfile::parse("FROM a").unwrap(), &Options::default(), Some(base)).unwrap();
    assert!(state.triggers().unwrap_err().what.contains("ONBUILD triggers are larger"));
}

#[test]
fn large_dockerfiles_are_accepted() {
    let variables = lines(200, |n| format!("ENV VARIABLE_{n}={}", "v".repeat(100)));
    let stages = lines(200, |n| format!("FROM s{n} AS s{}\nRUN {}", n + 1, "c".repeat(500)));
    let state = evaluate(&format!("FROM scratch AS s0\n{}\n{variables}{stages}EXPOSE 1-65535", nested(MAX_NESTING))).unwrap();
    assert_eq!((state.settings.env.len(), state.settings.exposed_ports.len()), (202, 65_535));
    let state = evaluate(&format!("FROM scratch\n{}ENV B=${{A4##*b}} C=${{A4//a/}}", growing("ENV", 4))).unwrap();
    assert_eq!(state.settings.env.last().unwrap(), "C=");
}

#[test]
fn only_earlier_stages_can_be_sources() {
    for source in ["COPY --from=NAME a b", "COPY --from=\"NAME\" a b", "RUN --mount=target=/a,FROM=NAME true"] {
        for (name, cause) in [
            ("Later", "defined before"),
            ("1", "defined before"),
            ("first", "current stage"),
            ("0", "current stage"),
            ("7", "invalid stage index"),
            ("$A", "variable expansion"),
        ] {
            let dockerfile = Dockerfile::parse(&format!("FROM a AS first\n{}\nFROM a AS later", source.replace("NAME", name))).unwrap();
            let error = dockerfile.required_stages(&Options { target: Some("first".to_owned()), ..Options::default() }).unwrap_err();
            assert!(error.line == 2 && error.what.contains(cause), "{source} with {name}: {error}");
        }
    }
    let stages =
        Dockerfile::parse("FROM nginx AS nginx\nFROM scratch\nCOPY --from=nginx a b").unwrap().required_stages(&Options::default());
    assert_eq!(stages.unwrap(), [(0, Base::Image("nginx".to_owned())), (1, Base::Scratch)]);
}

#[test]
fn named_contexts_replace_images_and_stages() {
    let contexts: BTreeMap<_, _> = [("alpine", "a"), ("files", "f")].map(|(name, image)| (name.to_owned(), image.to_owned())).into();
    let text = "FROM scratch AS files\nFROM docker.io/library/alpine:latest\nCOPY --from=files a b";
    let dockerfile = Dockerfile::parse(text).unwrap().with_contexts(&contexts);
    assert_eq!(dockerfile.required_stages(&Options::default()).unwrap(), [(1, Base::Image("a".to_owned()))]);
    assert_eq!(dockerfile.source("files", 1), Ok(Base::Image("f".to_owned())));
}

#[test]
fn instructions_are_validated_as_in_docker() {
    for (instruction, cause) in [
        ("STOPSIGNAL SIGNOPE", "invalid signal: SIGNOPE"),
        ("STOPSIGNAL 0", "invalid signal"),
        ("STOPSIGNAL TERM KILL", "invalid signal"),
        ("EXPOSE 80/http", "invalid protocol"),
        ("EXPOSE 90-80", "invalid port"),
        ("VOLUME [\"\"]", "empty string"),
        ("ENV =a", "ENV names can not be blank"),
        ("LABEL =a", "LABEL names can not be blank"),
        ("ARG =a", "ARG names can not be blank"),
        ("HEALTHCHECK --retries=-1 CMD a", "0 or more"),
        ("HEALTHCHECK --interval=1us CMD a", "less than 1ms"),
        ("HEALTHCHECK CMD []", "missing command"),
        ("COPY --chown=a --chown=b a b", "duplicate flag"),
        ("FROM --plattform=a b", "unknown flag for FROM"),
        ("USER --name=a b", "unknown flag for USER"),
        ("# comment\rUSER a", "mixes CR and LF"),
    ] {
        assert_rejected(instruction, cause);
    }
    let state = evaluate("FROM scratch AS a\nMAINTAINER Ann\nFROM a\nSTOPSIGNAL rtmin+3\nEXPOSE 8080:80 53/").unwrap();
    assert_eq!(state.author.as_deref(), Some("Ann"));
    assert_eq!(state.settings.exposed_ports.into_keys().collect::<Vec<_>>(), ["53/tcp", "80/tcp"]);
}

#[test]
fn line_endings_do_not_change_the_result() {
    let text = "# comment\nFROM scratch AS a\nONBUILD COPY <<E /f\nx\nE\nENV A=1 \\\n  B=2\n";
    assert_eq!(evaluate(text).unwrap().settings.on_build, ["COPY <<E /f\nx\nE"]);
    for ending in ["\r", "\r\n", "\r\r\n"] {
        assert_eq!(Dockerfile::parse(&text.replace('\n', ending)), Dockerfile::parse(text), "{ending:?}");
    }
}

#[test]
fn the_default_network_of_a_command_is_that_of_the_build() {
    let dockerfile = Dockerfile::parse("FROM scratch\nRUN --network=default a").unwrap();
    let mut state = StageState::new(&dockerfile, &Options { network: Network::None, ..Options::default() }, None).unwrap();
    let step = state.evaluate(&dockerfile.stages[0].instructions[0]).unwrap().step;
    assert!(matches!(step, Step::Run(run) if run.network == Network::None));
}
