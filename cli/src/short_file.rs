//! Reads the short text files that flags name, such as a secret or a CA certificate.

use std::io::Read;
use std::path::Path;

use cluster_client::Failure;

const MAX_BYTES: usize = 64 << 10;

/// Returns the trimmed text of a file, or of standard input for `-`.
pub(crate) fn read_text(path: &Path) -> Result<String, Failure> {
    let read = || {
        let source: Box<dyn Read> = if path == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(path)?) };
        std::io::read_to_string(source.take(MAX_BYTES as u64 + 1))
    };
    let text = read().map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())).fix("give a UTF-8 text file"))?;
    if text.len() > MAX_BYTES {
        return Err(Failure::usage(format!("{} is larger than 64 KiB", path.display())).fix("check that it is the right file"));
    }
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}
