//! Rows of `registry ls`.

use cluster_client::rfc3339;
use cluster_types::Named;
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

/// The credentials for an external registry.
pub(crate) struct LoginRow(pub(crate) Named);

impl LoginRow {
    fn user(&self) -> &str {
        self.0.content.login().map_or("", |login| &login.user)
    }

    fn helper(&self) -> Option<&str> {
        self.0.content.login()?.helper.as_deref()
    }
}

impl Row for LoginRow {
    const HEADINGS: &'static [&'static str] = &["REGISTRY", "USER", "UPDATED"];

    fn id(&self) -> String {
        self.0.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let user = self.helper().map_or_else(|| self.user().to_owned(), |helper| format!("(docker-credential-{helper})"));
        vec![self.0.name.clone(), user, age::ago(self.0.meta.updated, age::now())]
    }

    fn json(&self) -> Value {
        let updated = rfc3339(self.0.meta.updated);
        json!({ "Registry": self.0.name, "User": self.user(), "CredentialHelper": self.helper().unwrap_or_default(), "UpdatedAt": updated })
    }
}
