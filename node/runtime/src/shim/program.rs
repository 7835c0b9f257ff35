//! Finds and executes a container's program. Error messages match Docker's.

use std::ffi::CString;
use std::io;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access, execve};

/// The reason why the program could not be executed.
#[derive(Debug)]
pub(super) struct ExecFailure {
    /// The message for the user.
    pub(super) reason: String,
    /// The exit code: 127 if the program was not found, 126 if it is not executable.
    pub(super) code: i32,
}

/// Replaces this process with the program. Returns only on failure.
pub(super) fn execute(args: &[String], env: &[String]) -> ExecFailure {
    let Some(name) = args.first() else { return not_found("", "no command specified") };
    let file = match find(name, search_path(env)) {
        Ok(file) => file,
        Err(failure) => return failure,
    };
    let (Ok(file_text), Ok(args), Ok(env)) = (c_string(&file.to_string_lossy()), c_strings(args), c_strings(env)) else {
        return not_found(name, "an argument contains a NUL character");
    };
    match execve(&file_text, &args, &env) {
        Ok(never) => match never {},
        // The file exists, so its interpreter or dynamic loader is missing.
        Err(Errno::ENOENT) => not_found(name, "no such file or directory"),
        Err(error) => ExecFailure { reason: format!("exec {}: {}", file.display(), error.desc().to_lowercase()), code: 126 },
    }
}

fn search_path(env: &[String]) -> &str {
    env.iter().find_map(|entry| entry.strip_prefix("PATH=")).unwrap_or_default()
}

/// Finds an executable. A name that contains a slash is used as a path; others are searched in
/// `PATH`.
fn find(name: &str, search: &str) -> Result<PathBuf, ExecFailure> {
    if name.contains('/') {
        return match check(Path::new(name)) {
            Ok(()) => Ok(PathBuf::from(name)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(not_found(name, &format!("stat {name}: no such file or directory")))
            }
            Err(error) => Err(denied(name, &error)),
        };
    }
    let mut refused = None;
    for dir in search.split(':') {
        let dir = if dir.is_empty() { "." } else { dir };
        let file = Path::new(dir).join(name);
        match check(&file) {
            Ok(()) => return Ok(file),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => refused = Some(error),
            Err(_) => {}
        }
    }
    Err(refused.map_or_else(|| not_found(name, "executable file not found in $PATH"), |error| denied(name, &error)))
}

fn check(file: &Path) -> io::Result<()> {
    if std::fs::metadata(file)?.is_dir() {
        return Err(Errno::EACCES.into());
    }
    Ok(access(file, AccessFlags::X_OK)?)
}

fn not_found(name: &str, reason: &str) -> ExecFailure {
    ExecFailure { reason: format!("exec: \"{name}\": {reason}"), code: 127 }
}

fn denied(name: &str, error: &io::Error) -> ExecFailure {
    let reason = Errno::from_raw(error.raw_os_error().unwrap_or(0)).desc().to_lowercase();
    ExecFailure { reason: format!("exec: \"{name}\": {reason}"), code: 126 }
}

fn c_string(text: &str) -> Result<CString, std::ffi::NulError> {
    CString::new(text)
}

fn c_strings(texts: &[String]) -> Result<Vec<CString>, std::ffi::NulError> {
    texts.iter().map(|text| c_string(text)).collect()
}
