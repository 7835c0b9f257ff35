//! The database under test and its Compose project. The database is a shell script that appends
//! numbered records to `/data/rows`, and responds to each write with all of its records.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::data::model::Records;
use crate::data::plan::{Edit, Setup, Storage};

pub(crate) const PORT: u16 = 8080;
/// The file that has the records.
pub(crate) const ROWS: &str = "rows";
/// The name that this file has in its volume if it is mounted by itself.
pub(crate) const UPLOADED_FILE: &str = "file";
/// A file of an uploaded directory that the database reads but never changes, and its only record.
pub(crate) const TABLE: (&str, u64) = ("table-rows", 0);

/// As with real databases, each program that opens the files first applies a journal that it finds.
pub(crate) const OPEN: &str = "[ ! -e /data/rows-wal ] || mv /data/rows-wal /data/rows";

/// As real databases do, it initializes an empty directory.
const SERVER: &str = r#"
: >>/data/rows
export INSTANCE=$(cat /proc/sys/kernel/random/uuid)
exec nc -ll -p 80 -e /bin/sh -c 'read -r record && echo "$record" >>/data/rows && echo "$INSTANCE $NODE" $(cat /data/*rows) end'
"#;

pub(crate) const NEIGHBOR: &str = r#"
services:
  cache: {image: web, init: true, volumes: [cache:/data]}
volumes:
  cache: {name: "{{.Service.Name}}-{{.Task.Slot}}", x-backup: false}
"#;

/// Encodes a record so that a write that a full disk has cut short is not mistaken for another.
pub(crate) fn encode(record: u64) -> String {
    format!("r{record}.")
}

pub(crate) fn decode(text: &str) -> Records {
    text.split('r').skip(1).filter_map(|token| token.split_once('.')?.0.parse().ok()).collect()
}

/// Reads the records in a volume's directory on a host's disk.
pub(crate) fn read_volume(directory: &Path) -> Records {
    let files = [ROWS, TABLE.0, UPLOADED_FILE].map(|name| fs::read_to_string(directory.join("data").join(name)).unwrap_or_default());
    decode(&files.join("\n"))
}

/// Returns whether a volume is named after the database's.
pub(crate) fn is_related(volume: &str) -> bool {
    ["app_data", "app-db_data", "app_rows"].iter().any(|prefix| volume.starts_with(prefix))
}

/// The developer's checkout.
pub(crate) struct Checkout {
    pub(crate) directory: PathBuf,
    setup: Setup,
    version: u32,
    has_defect: bool,
    pub(crate) is_external: bool,
    has_cache: bool,
}

impl Checkout {
    pub(crate) fn create(directory: PathBuf, setup: Setup) -> Self {
        let checkout = Self { directory, setup, version: 0, has_defect: false, is_external: false, has_cache: false };
        checkout.write_fresh_files();
        checkout.write(&format!("data/{}", TABLE.0), &encode(TABLE.1));
        checkout.write_compose_file();
        checkout
    }

    pub(crate) fn edit(&mut self, edit: Edit) {
        self.has_defect = edit == Edit::Defect;
        match edit {
            Edit::Setting | Edit::Defect => self.version += 1,
            Edit::LocalRun => ["rows", "data/rows", "data/rows-wal"].iter().for_each(|name| self.write(name, "local test\n")),
            Edit::FreshCheckout => self.write_fresh_files(),
            Edit::ToggleExternal => self.is_external = !self.is_external && self.setup.storage == Storage::Named,
            Edit::ToggleCache => self.has_cache = !self.has_cache,
        }
        self.write_compose_file();
    }

    fn write_fresh_files(&self) {
        let _ = fs::remove_dir_all(&self.directory);
        self.write("data/notes.txt", "The database's files.\n");
        self.write("rows", "");
    }

    fn write_compose_file(&self) {
        let mount = match self.setup.storage {
            Storage::Named => "data:/data",
            Storage::Anonymous => "/data",
            Storage::UploadedDirectory => "./data:/data",
            Storage::UploadedFile => "./rows:/data/rows",
        };
        let mut service = json!({
            "image": "web", "init": true, "restart": "always", "ports": [format!("{PORT}:80")],
            "command": ["sh", "-c", if self.has_defect { "exit 1".to_owned() } else { format!("{OPEN}{SERVER}").replace('$', "$$") }],
            "environment": {"NODE": "{{.Node.Hostname}}", "VERSION": self.version.to_string()},
            "volumes": Vec::from_iter([mount].into_iter().chain(self.has_cache.then_some("cache:/cache"))),
        });
        if self.setup.restores_automatically {
            service["x-on-node-lost"] = "restore=1s".into();
        }
        if self.setup.sleeps {
            service["x-sleep-after"] = "5s".into();
        }
        let data = if self.is_external { json!({"external": true, "name": "app_data"}) } else { Value::Null };
        let project = json!({"services": {"db": service}, "volumes": {"data": data, "cache": {"x-backup": false}}});
        self.write("compose.yaml", &format!("{project:#}"));
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.directory.join(name);
        path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, text)).expect("a file of the project");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_record_is_ignored() {
        assert_eq!(decode(&format!("{}\nr1{}\nlocal test\nr4", encode(7), encode(23))), [7, 23].into());
    }
}
