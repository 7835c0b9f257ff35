//! Terminal colors. They are used only on a terminal, and are disabled by `NO_COLOR` or
//! `TERM=dumb`.

use std::io::IsTerminal;

/// Whether colors are enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Colors(pub(crate) bool);

impl Colors {
    /// Returns the setting for stderr.
    pub(crate) fn stderr() -> Self {
        let set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let forced = set("CLICOLOR_FORCE") && std::env::var_os("CLICOLOR_FORCE").is_some_and(|value| value != "0");
        let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        Self(!set("NO_COLOR") && (forced || (std::io::stderr().is_terminal() && !dumb)))
    }

    /// Colors `text` as an error.
    pub(crate) fn error(self, text: &str) -> String {
        self.wrap("1;31", text)
    }

    /// Colors `text` as a success.
    pub(crate) fn success(self, text: &str) -> String {
        self.wrap("1;32", text)
    }

    fn wrap(self, code: &str, text: &str) -> String {
        if self.0 { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text.to_owned() }
    }
}
