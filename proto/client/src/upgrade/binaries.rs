//! The binaries that a command installs on hosts, at most one per architecture.

use std::path::PathBuf;

use super::Binary;
use crate::{Exit, Failure};

/// A set of binaries, at most one per architecture.
#[derive(Debug, Default, Clone)]
pub struct Binaries(Vec<Binary>);

impl Binaries {
    /// Loads the files that the user passed.
    pub fn read(files: &[PathBuf]) -> Result<Self, Failure> {
        let mut builds = Self::default();
        for file in files {
            let build = Binary::read(file)?;
            if builds.find(&build.processor).is_some() {
                let failure =
                    Failure::new("E0211", format!("more than one binary was given for {}, including {}", build.processor, file.display()));
                return Err(failure.exit(Exit::Usage).fix("pass only one file per architecture").note("Nothing was changed."));
            }
            builds.0.push(build);
        }
        Ok(builds)
    }

    /// Adds a binary, unless the set already has one for its architecture.
    pub fn add_if_missing(&mut self, binary: Binary) {
        if self.find(&binary.processor).is_none() {
            self.0.push(binary);
        }
    }

    /// Returns the binary for an architecture, named as by `uname -m`.
    pub fn find(&self, architecture: &str) -> Option<&Binary> {
        self.0.iter().find(|build| build.processor == architecture)
    }

    /// Lists the architectures, for use in a message.
    pub fn architectures(&self) -> String {
        self.0.iter().map(|build| build.processor.as_str()).collect::<Vec<_>>().join(" and ")
    }

    /// Lists the shortened digests, for use in a message.
    pub fn digests(&self) -> String {
        self.0.iter().map(|build| &build.digest[..12]).collect::<Vec<_>>().join(" and ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_architecture_gets_its_own_binary_and_only_one() {
        let directory = tempfile::tempdir().unwrap();
        let elf = |name: &str, machine: u8| {
            let path = directory.path().join(name);
            std::fs::write(&path, [b"\x7fELF".as_slice(), &[0; 14], &[machine], name.as_bytes()].concat()).unwrap();
            path
        };
        let mut builds = Binaries::read(&[elf("arm", 0xb7), elf("amd", 0x3e)]).unwrap();
        builds.add_if_missing(Binary::read(&elf("own", 0x3e)).unwrap());
        assert!(builds.find("aarch64").unwrap().program.ends_with(b"arm") && builds.find("x86_64").unwrap().program.ends_with(b"amd"));
        assert_eq!((builds.architectures().as_str(), builds.find("riscv64")), ("aarch64 and x86_64", None));
        assert!(
            Binaries::read(&[elf("one", 0xb7), elf("two", 0xb7)]).unwrap_err().what.contains("more than one binary was given for aarch64")
        );
    }
}
