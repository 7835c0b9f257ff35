//! Rows of `context ls`.

use cluster_client::Failure;
use serde_json::{Value, json};

use super::Row;
use crate::contexts::Context;

/// A context in a list. Only the role of its token is shown, never the token itself.
#[derive(Debug)]
pub(crate) struct ContextRow {
    pub(crate) name: String,
    pub(crate) context: Result<Context, Failure>,
    /// Whether this is the current context.
    pub(crate) used: bool,
}

impl ContextRow {
    /// Returns the host, the token's role, and the error if the context cannot be loaded.
    fn parts(&self) -> [String; 3] {
        match &self.context {
            Ok(Context { host, token }) => {
                [host.to_string(), token.as_ref().map(|token| token.access.to_string()).unwrap_or_default(), String::new()]
            }
            Err(failure) => [String::new(), String::new(), failure.what.clone()],
        }
    }
}

impl Row for ContextRow {
    const HEADINGS: &'static [&'static str] = &["NAME", "HOST", "TOKEN", "ERROR"];
    const OPTIONAL: &'static [&'static str] = &["TOKEN", "ERROR"];

    fn id(&self) -> String {
        self.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let name = format!("{}{}", self.name, if self.used { " *" } else { "" });
        std::iter::once(name).chain(self.parts()).collect()
    }

    fn json(&self) -> Value {
        let [host, token, error] = self.parts();
        json!({ "Name": self.name, "Host": host, "Token": token, "Error": error, "Current": self.used })
    }
}
