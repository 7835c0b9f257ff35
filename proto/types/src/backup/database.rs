//! The commands with which a database saves its own data, when its files change too much for a pause.
//! They run in the service's container, and take the credentials from the variables of the official images.

use super::CaptureMethod;

/// A script that runs `psql` as the superuser, and passes its arguments on.
pub const PSQL: &str = include_str!("database/psql.sh");

/// A database's program for dumps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpTool {
    /// `mysqldump`, or `mariadb-dump`.
    Mysql,
    /// `mongodump`.
    Mongo,
}

impl DumpTool {
    /// Returns the tool that made a backup.
    #[must_use]
    pub fn of(method: CaptureMethod) -> Option<Self> {
        [Self::Mysql, Self::Mongo].into_iter().find(|tool| tool.method() == method)
    }

    /// Returns the method of the backups that this tool makes.
    #[must_use]
    pub fn method(self) -> CaptureMethod {
        match self {
            Self::Mysql => CaptureMethod::Mysqldump,
            Self::Mongo => CaptureMethod::Mongodump,
        }
    }

    /// Returns the command that writes a dump to its standard output.
    #[must_use]
    pub fn dump_command(self) -> Vec<String> {
        self.command("dump")
    }

    /// Returns the command that waits for a new server, and loads the dump on its standard input.
    #[must_use]
    pub fn load_command(self) -> Vec<String> {
        self.command("load")
    }

    /// Returns whether the name of an image or a service suggests that it runs this tool's database.
    #[must_use]
    pub fn is_suggested_by(self, name: &str) -> bool {
        let words: &[&str] = match self {
            Self::Mysql => &["mysql", "maria", "percona"],
            Self::Mongo => &["mongo"],
        };
        words.iter().any(|word| name.contains(word))
    }

    fn command(self, action: &str) -> Vec<String> {
        let script = match self {
            Self::Mysql => include_str!("database/mysql.sh"),
            Self::Mongo => include_str!("database/mongo.sh"),
        };
        ["/bin/sh", "-c", script, "backup", action].map(String::from).into()
    }
}
