//! Selects the container labels and environment variables that are attached to each log line, as
//! named by the `labels` and `env` log options.

use cluster_types::{ContainerSpec, Logging};

/// Returns the selected names and values, in the order of the options.
pub(crate) fn of(logging: &Logging, container: &ContainerSpec, image_env: &[String]) -> Vec<(String, String)> {
    let named = |option: &str| logging.options.get(option).map(String::as_str).unwrap_or_default().split(',').map(str::trim);
    let variable = |name: &str| {
        let mut entries = image_env.iter().chain(&container.env).filter_map(|entry| entry.split_once('='));
        entries.rfind(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
    };
    let labels = named("labels").filter_map(|name| Some((name.to_owned(), container.labels.get(name)?.clone())));
    labels.chain(named("env").filter_map(|name| Some((name.to_owned(), variable(name)?)))).collect()
}

/// Converts a name to a journal field name: uppercase letters, digits and underscores, without a
/// leading underscore.
pub(super) fn journal_name(name: &str) -> String {
    let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    name.chars().map(letter).collect::<String>().trim_start_matches('_').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_types::LogDriver;

    #[test]
    fn only_the_listed_labels_and_environment_variables_are_attached() {
        let options = [("labels", "com.x.team, none"), ("env", "A,B,C")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let env = ["A=1", "D=4"].map(str::to_owned).to_vec();
        let labels = [("com.x.team", "web"), ("other", "x")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let container = ContainerSpec { env, labels, ..ContainerSpec::default() };
        let found = of(&Logging { driver: LogDriver::Gelf, options }, &container, &["A=0".to_owned(), "B=2".to_owned()]);
        assert_eq!(found, [("com.x.team", "web"), ("A", "1"), ("B", "2")].map(|(key, value)| (key.to_owned(), value.to_owned())));
        assert_eq!(journal_name("_com.x.team-1"), "COM_X_TEAM_1");
    }
}
