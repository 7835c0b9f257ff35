//! Checks that product code does not decide anything by the wording of the project's own messages. Only
//! one step of the migration may, for the texts that earlier versions have stored.

use cluster_tidy::sources;

const MIGRATION_STEP: &str = "manager/state/src/migrate/causes.rs";

/// What precedes a literal that a text is compared with or split at.
const COMPARISONS: [&str; 15] = [
    ".contains(",
    ".starts_with(",
    ".ends_with(",
    ".strip_prefix(",
    ".strip_suffix(",
    ".split(",
    ".split_once(",
    ".rsplit_once(",
    ".find(",
    ".rfind(",
    ".trim_start_matches(",
    ".trim_end_matches(",
    "== ",
    "!= ",
    "== Some(",
];

/// Texts that are not our messages.
const FOREIGN_TEXTS: &[&str] = &[
    // The kernel and the C library.
    " (deleted)",
    " r-",
    "btime ",
    "oom_kill ",
    "frozen 1",
    "populated 1",
    "Linux ",
    "Connection refused",
    "No such file",
    "No space left on device",
    // Other programs and protocols.
    "Inst ",
    "(file ",
    "bytes {}-",
    "end of response",
    "tls handshake eof",
    "elements = {",
    // Fixed markers of our protocols and stored formats.
    "cluster-setup ",
    "left out",
    ", log 2",
    // Templates that users write, and the stored author of a volume.
    "table ",
    "json ",
    "index ",
    "service ",
    // The start of a command in a hint, which the Docker API replaces with Docker's command.
    "cluster ",
];

/// Returns the phrases that some code compares a text with: literals in which a space adjoins a word.
fn phrases(code: &str) -> Vec<String> {
    let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    let code = Vec::from_iter(lines).join(" ").replace("( ", "(").replace("&format!(", "").replace("format!(", "");
    let literal = |argument: &str| {
        let name = argument.split(|c: char| !c.is_ascii_uppercase() && c != '_').next()?;
        let value = code.split_once(&format!("const {name}: &str = ")).map_or(argument, |(_, value)| value);
        Some(value.strip_prefix('"')?.split('"').next()?.to_owned())
    };
    let is_phrase = |text: &String| text.as_bytes().windows(2).any(|pair| matches!(pair, [b'a'..=b'z', b' '] | [b' ', b'a'..=b'z' | b'(']));
    COMPARISONS.iter().flat_map(|call| code.split(call).skip(1)).filter_map(literal).filter(is_phrase).collect()
}

#[test]
fn only_the_migration_matches_on_our_messages() {
    let mut found = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test() && source.path != MIGRATION_STEP) {
        let ours = phrases(source.code()).into_iter().filter(|phrase| !FOREIGN_TEXTS.contains(&phrase.as_str()));
        found.extend(ours.map(|phrase| format!("{}: {phrase:?}", source.path)));
    }
    assert!(found.is_empty(), "pass a typed cause instead of matching on these texts:\n{}", found.join("\n"));
}

#[test]
fn literals_constants_and_formats_are_found() {
    let code =
        r#"const NOTE: &str = "by a user"; a.starts_with("image ") || b == format!("exit code {c}") || d.contains(NOTE) || e.split(", ")"#;
    assert_eq!(phrases(code), ["by a user", "image ", "exit code {c}"]);
}
