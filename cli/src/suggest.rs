//! "Did you mean" suggestions for unknown commands and flags, at every level (`servce sacle`
//! becomes `service scale`). A suggested command line keeps all other arguments and is accepted by
//! the parser.

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use cluster_client::Failure;
use cluster_client::suggest::{MIN_SIMILARITY, similar_names, similarity};

use crate::command_line::{CommandLine, ParseOutcome};
use crate::docker::{self, Equivalent};

/// The minimum similarity for a subcommand typed without its parent. It is high enough that `login`
/// does not suggest `service logs`.
const MIN_VERB_SIMILARITY: f64 = 0.9;

/// Returns the error for an unknown command or flag, or `None` for other parse errors.
pub(crate) fn explain_parse_error(line: &CommandLine, error: &clap::Error) -> Option<Failure> {
    let (command, path) = line.command();
    let incomplete = path.is_empty() || command.has_subcommands();
    match error.kind() {
        ErrorKind::InvalidSubcommand => Some(unknown_command(line, &command, path.len())),
        ErrorKind::UnknownArgument if incomplete && line.words().len() > path.len() => Some(unknown_command(line, &command, path.len())),
        ErrorKind::UnknownArgument => docker_command_with_same_name(line).or_else(|| match error.get(ContextKind::InvalidArg) {
            Some(ContextValue::String(flag)) => Some(unknown_flag(line, &command, &path.join(" "), flag)),
            _ => None,
        }),
        _ => None,
    }
}

/// Returns the error for an unknown command. The first `known` words are valid commands.
fn unknown_command(line: &CommandLine, within: &Command, known: usize) -> Failure {
    let words = line.words();
    let typed = words.get(..=known).unwrap_or(&words).join(" ");
    let (count, here) = docker::equivalents(&words);
    let mut refused = None;
    for here in here {
        match here {
            Equivalent::Unsupported(why) => return refused.unwrap_or_else(|| Failure::usage(why)),
            Equivalent::Renamed(path) => {
                let path: Vec<&str> = path.split(' ').collect();
                let meant = line.with_command(count, &path);
                match meant.validate() {
                    ParseOutcome::Valid => return did_you_mean(&typed, &path.join(" "), &meant),
                    ParseOutcome::Unsupported(failure) => return failure,
                    ParseOutcome::Invalid(error) => refused = refused.or_else(|| self::explain_parse_error(&meant, &error)),
                }
            }
        }
    }
    if let Some(failure) = refused {
        return failure;
    }
    for path in candidate_commands(&words) {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let meant = line.with_command(if matches_full_path(&words, &path) { path.len() } else { 1 }, &path);
        match meant.validate() {
            ParseOutcome::Valid => return did_you_mean(&typed, &path.join(" "), &meant),
            ParseOutcome::Unsupported(failure) => return failure,
            ParseOutcome::Invalid(_) => {}
        }
    }
    let help = [line.command().1, vec!["--help".to_owned()]].concat();
    let what = if within.has_subcommands() { "its subcommands" } else { "all commands" };
    let what = if known == 0 { "all commands" } else { what };
    Failure::usage(format!("unknown command \"{typed}\"")).fix(format!("list {what}: {}", CommandLine(help)))
}

/// Returns the error for a command that has another meaning in Docker. For example,
/// `cluster update` changes the cluster, but `docker update` changes a container.
fn docker_command_with_same_name(line: &CommandLine) -> Option<Failure> {
    let words = line.words();
    let (count, here) = docker::equivalents(&words);
    here.into_iter().find_map(|here| {
        let Equivalent::Renamed(path) = here else { return None };
        let meant = line.with_command(count, &path.split(' ').collect::<Vec<_>>());
        let what = format!("`cluster {}` does not take these arguments. Did you mean \"{path}\"?", words.join(" "));
        match meant.validate() {
            ParseOutcome::Valid => Some(Failure::usage(what).fix(meant.to_string())),
            ParseOutcome::Unsupported(failure) => Some(failure),
            ParseOutcome::Invalid(_) => None,
        }
    })
}

fn did_you_mean(typed: &str, path: &str, line: &CommandLine) -> Failure {
    Failure::usage(format!("unknown command \"{typed}\". Did you mean \"{path}\"?")).fix(line.to_string())
}

/// Returns the error for an unknown flag or an unexpected argument.
fn unknown_flag(line: &CommandLine, command: &Command, path: &str, flag: &str) -> Failure {
    let name = format!("cluster {path}");
    let (name, help) = (name.trim_end(), format!("see its usage: {} --help", name.trim_end()));
    if let Some(why) = docker::unsupported_flag_reason(path, flag) {
        return Failure::usage(format!("{flag}: {why}")).note("Nothing was changed.");
    }
    if flag.parse::<f64>().is_ok() {
        return Failure::usage(format!("{flag}: negative numbers are not allowed here")).fix(help);
    }
    if !flag.starts_with('-') {
        return Failure::usage(format!("unexpected argument `{flag}` for `{name}`")).fix(help);
    }
    let visible = command.get_arguments().filter(|flag| !flag.is_hide_set()).filter_map(|flag| flag.get_long());
    for close in similar_names(flag.trim_start_matches('-'), visible) {
        let close = format!("--{close}");
        let meant = line.with_flag(flag, &close);
        if matches!(meant.validate(), ParseOutcome::Valid) {
            return Failure::usage(format!("`{name}` has no flag {flag}. Did you mean {close}?")).fix(meant.to_string());
        }
    }
    Failure::usage(format!("`{name}` has no flag {flag}")).fix(help)
}

/// Returns whether the typed words match the whole path, rather than only a subcommand whose parent
/// was omitted.
fn matches_full_path(words: &[&str], path: &[&str]) -> bool {
    words.len() >= path.len() && words.iter().zip(path).all(|(word, part)| similarity(word, part) >= MIN_SIMILARITY)
}

/// Returns the commands that the user may have meant, best match first.
fn candidate_commands(words: &[&str]) -> Vec<Vec<String>> {
    let root = <crate::arguments::Arguments as clap::CommandFactory>::command();
    let paths = command_paths(&root);
    let mut found: Vec<(usize, f64, &Vec<String>)> =
        paths.iter().filter_map(|path| Some((path.len(), mean_similarity(words, path)?, path))).collect();
    // Prefer longer command paths, because they match more of the typed words.
    found.sort_by(|a, b| b.0.cmp(&a.0).then(b.1.total_cmp(&a.1)));
    // A word that is not a top-level command may be a subcommand without its parent, as in
    // `scal web=5`. If several parents have that subcommand, suggest `service` first, because it is
    // the most likely.
    let noun = |word: &str| paths.iter().any(|path| path.len() == 1 && path[0] == word);
    let first = words.first().filter(|word| !noun(word));
    // The user did not mistype a command that exists.
    found.retain(|(.., path)| first.is_some() || path.len() > 1);
    let verb = |path: &&Vec<String>| path.len() == 2 && first.is_some_and(|word| similarity(word, &path[1]) >= MIN_VERB_SIMILARITY);
    let mut verbs: Vec<&Vec<String>> = paths.iter().filter(verb).collect();
    verbs.sort_by_key(|path| path[0] != "service");
    found.into_iter().map(|(.., path)| path).chain(verbs).cloned().collect()
}

/// Returns the mean similarity of `words` to `path`, if every word is similar enough.
fn mean_similarity(words: &[&str], path: &[String]) -> Option<f64> {
    if words.len() < path.len() {
        return None;
    }
    let each: Vec<f64> = words.iter().zip(path).map(|(word, part)| similarity(word, part)).collect();
    let all = each.iter().all(|likeness| *likeness >= MIN_SIMILARITY);
    #[expect(clippy::cast_precision_loss, reason = "a path has only a few words")]
    let mean = each.iter().sum::<f64>() / each.len() as f64;
    all.then_some(mean)
}

/// Returns the paths of all commands, up to two levels deep.
fn command_paths(root: &Command) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    for noun in root.get_subcommands().filter(|noun| noun.get_name() != "help") {
        let name = noun.get_name().to_owned();
        paths.extend(
            noun.get_subcommands().filter(|verb| verb.get_name() != "help").map(|verb| vec![name.clone(), verb.get_name().to_owned()]),
        );
        paths.push(vec![name]);
    }
    paths
}

#[cfg(test)]
mod tests;
