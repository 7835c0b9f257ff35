//! Reads a build context from standard input: a tar archive, optionally gzip-compressed, or a
//! Dockerfile without a context.

use std::io::{self, IsTerminal as _, Read};

use cluster_client::Failure;
use cluster_client::build::MAX_FILE_BYTES;
use flate2::read::GzDecoder;
use tar::Archive;
use tempfile::TempDir;

/// The position of the `ustar` magic in a tar header.
const TAR_MAGIC_RANGE: std::ops::Range<usize> = 257..262;

/// Reads standard input into a temporary directory, which is removed on drop.
pub(super) fn read_context() -> Result<TempDir, Failure> {
    if io::stdin().is_terminal() {
        return Err(Failure::usage("expected a Dockerfile or a tar archive on standard input")
            .fix("run `cluster image build - <Dockerfile` or `tar c . | cluster image build -`"));
    }
    unpack(io::stdin().lock()).map_err(|error| Failure::usage(format!("cannot read standard input: {error}")))
}

fn unpack(mut input: impl Read) -> io::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    let begin = peek(&mut input)?;
    let whole = io::Cursor::new(begin.clone()).chain(input);
    if begin.starts_with(&[0x1f, 0x8b]) {
        extract_tar(GzDecoder::new(whole), &directory)?;
    } else if begin.get(TAR_MAGIC_RANGE) == Some(b"ustar") {
        extract_tar(whole, &directory)?;
    } else {
        // One byte more than the limit is enough for the build to reject the file.
        io::copy(&mut whole.take(MAX_FILE_BYTES as u64 + 1), &mut std::fs::File::create(directory.path().join("Dockerfile"))?)?;
    }
    Ok(directory)
}

fn peek(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut begin = Vec::new();
    input.take(TAR_MAGIC_RANGE.end as u64).read_to_end(&mut begin)?;
    Ok(begin)
}

fn extract_tar(tar: impl Read, into: &TempDir) -> io::Result<()> {
    let mut archive = Archive::new(tar);
    archive.set_preserve_permissions(true);
    archive.unpack(into.path())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write as _;

    use super::*;

    #[test]
    fn stdin_is_detected_as_a_dockerfile_or_a_tar_archive() {
        let text = "FROM scratch\n";
        assert_eq!(fs::read_to_string(unpack(text.as_bytes()).unwrap().path().join("Dockerfile")).unwrap(), text);

        let source = tempfile::tempdir().unwrap();
        fs::write(source.path().join("f"), "f").unwrap();
        let mut tar = tar::Builder::new(Vec::new());
        tar.append_dir_all(".", source.path()).unwrap();
        let tar = tar.into_inner().unwrap();
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(&tar).unwrap();
        for bytes in [tar, packed.finish().unwrap()] {
            assert_eq!(fs::read_to_string(unpack(bytes.as_slice()).unwrap().path().join("f")).unwrap(), "f");
        }
    }
}
