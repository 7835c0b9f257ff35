//! Does what `cluster status` advises.

use std::collections::BTreeSet;

use crate::data::run::Run;
use crate::faults::{Fault, Role};
use crate::hosts::ALL;

/// Returns the arguments of the `cluster` command in a piece of advice.
fn command(advice: &str) -> Option<&str> {
    let is_start = |(at, _): &(usize, &str)| *at == 0 || advice[..*at].ends_with('`') || advice[..*at].ends_with(": ");
    let (at, name) = advice.match_indices("cluster ").find(is_start)?;
    advice[at + name.len()..].split(['`', ';', ',']).next().filter(|words| !words.contains("--help"))
}

/// Returns the advice without its request to look at the data first, which changes nothing.
fn decision(advice: &str) -> &str {
    advice.strip_prefix("check it with `").and_then(|rest| rest.split_once("`; ")).map_or(advice, |(_, rest)| rest)
}

impl Run {
    pub(crate) fn follow_advice(&mut self) {
        // The operator knows whether a host or the old cluster will return.
        let may_return = self.hosts.fault.is_some_and(|(fault, _)| !matches!(fault, Fault::DestroyedDisk(_)));
        let problems = self.problems().unwrap_or_default();
        self.collect();
        // Following the advice can end a problem before the next check sees it.
        for name in &self.volume_names {
            self.model.note_report(name, problems.iter().map(|problem| &problem.text));
        }
        let advice = problems.iter().map(|problem| decision(&problem.advice)).filter(|it| !(may_return && it.starts_with("if ")));
        let commands: BTreeSet<String> = advice.filter_map(|advice| command(advice).map(String::from)).collect();
        for words in commands {
            let words = words.replace("NODE", self.host(Role::Other));
            if words.starts_with("volume rm") {
                self.remove_volume(&format!("{words} --yes"));
            } else if words.starts_with("volume restore") {
                self.permit_restore(&self.newest_backup.clone());
                self.cluster(&format!("{words} --yes"));
            } else {
                self.cluster(&words);
            }
            self.stop_named_importer();
        }
    }

    /// Stops the `docker run` container if the last command was refused with that advice.
    fn stop_named_importer(&mut self) {
        let is_named =
            |host: &&str| self.hosts.transcript.last().is_some_and(|it| it.ends_with(&format!("on {host}: docker stop importer")));
        if let Some(host) = ALL.into_iter().find(is_named) {
            self.hosts.run(host, "docker stop -t 0 importer");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_found_in_each_form_of_advice() {
        for (advice, expected) in [
            ("cluster node ps h3", Some("node ps h3")),
            ("when the old cluster is gone: cluster recover --confirm", Some("recover --confirm")),
            ("run `cluster volume backup data`, and wait", Some("volume backup data")),
            ("protect all volumes: cluster backup-target create --help", None),
            ("check the node", None),
            ("check it with `cluster volume export -o FILE old`; if it is not needed: cluster volume rm old", Some("volume rm old")),
        ] {
            assert_eq!(command(decision(advice)), expected);
        }
    }
}
