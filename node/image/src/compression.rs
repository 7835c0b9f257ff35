//! Decompresses layers and archives. The format is detected from the content, not from a media type
//! or file name.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;

use bzip2::bufread::MultiBzDecoder;
use flate2::bufread::MultiGzDecoder;
use liblzma::bufread::XzDecoder;
use liblzma::stream::{CONCATENATED, Stream};

/// The number of leading bytes needed to detect the format.
const MAGIC_BYTES: u64 = 5;
/// The memory limit of the xz decoder, in bytes. The strongest xz preset needs 65 MiB.
const MAX_DECODER_MEMORY: u64 = 256 << 20;

/// Returns a reader that decompresses a gzip (including multi-member), bzip2, xz or zstd stream.
/// Other input is passed through.
///
/// # Errors
/// Fails if the stream cannot be read.
pub fn open<'a>(source: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut source = BufReader::with_capacity(128 << 10, source);
    // Use `read_to_end` rather than a single read, because a pipe may return one byte at a time.
    let mut start = Vec::new();
    source.by_ref().take(MAGIC_BYTES).read_to_end(&mut start)?;
    let source = Cursor::new(start.clone()).chain(source);
    Ok(match start.as_slice() {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(source)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(zstd::Decoder::with_buffer(source)?),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => {
            Box::new(XzDecoder::new_stream(source, Stream::new_stream_decoder(MAX_DECODER_MEMORY, CONCATENATED)?))
        }
        [b'B', b'Z', b'h', ..] => Box::new(MultiBzDecoder::new(source)),
        _ => Box::new(source),
    })
}

/// Returns the OCI media type suffix for the file's compression: `+gzip`, `+zstd` or an empty
/// string.
pub(crate) fn media_type_suffix(path: &Path) -> io::Result<&'static str> {
    let mut start = Vec::new();
    File::open(path)?.take(MAGIC_BYTES).read_to_end(&mut start)?;
    Ok(match start.as_slice() {
        [0x1f, 0x8b, ..] => "+gzip",
        [0x28, 0xb5, 0x2f, 0xfd, ..] => "+zstd",
        _ => "",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn every_compression_format_yields_the_same_content() {
        let two_members = [gzip(b"hello "), gzip(b"layers")].concat();
        let zstd = zstd::encode_all(&b"hello layers"[..], 1).unwrap();
        let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        bzip2.write_all(b"hello layers").unwrap();
        let xz = liblzma::encode_all(&b"hello layers"[..], 1).unwrap();
        for form in [b"hello layers".to_vec(), two_members, zstd, bzip2.finish().unwrap(), xz] {
            let mut text = String::new();
            open(&form[..]).unwrap().read_to_string(&mut text).unwrap();
            assert_eq!(text, "hello layers");
        }
    }
}
