//! Decodes a Dockerfile or a `.dockerignore` file, whichever editor wrote it.

use std::borrow::Cow;

use crate::limits::MAX_FILE_BYTES;

/// Converts the content of a file to text with LF or CR LF line endings. UTF-16 is recognized by
/// its byte order mark or by a first character in ASCII. Invalid bytes are replaced, because Docker
/// accepts comments in legacy encodings.
///
/// # Errors
/// Fails if the file is too large or is in UTF-32. The message continues a sentence that starts
/// with the file's name.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    check_size(bytes.len())?;
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, ..] | [_, 0, 0, 0, ..] => return Err("is UTF-32 or binary data: save it as UTF-8".to_owned()),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [_, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0, _, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    check_size(text.len())?;
    Ok(normalize_line_endings(&text).into_owned())
}

pub(crate) fn check_size(bytes: usize) -> Result<(), String> {
    if bytes > MAX_FILE_BYTES { Err(format!("is larger than the limit of {} MiB", MAX_FILE_BYTES >> 20)) } else { Ok(()) }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
    text.ok().filter(|_| rest.is_empty()).ok_or_else(|| "starts as UTF-16 but is not valid UTF-16: save it as UTF-8".to_owned())
}

/// Converts all line endings to LF if the first line ends with a bare CR. In other files a CR is
/// kept, because a command can contain one.
pub(crate) fn normalize_line_endings(text: &str) -> Cow<'_, str> {
    let first = text.split_once('\n').map_or(text, |(line, _)| line.trim_end_matches('\r'));
    if first.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n").into() } else { text.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_and_line_ending_gives_the_same_text() {
        let text = "FROM a\nLABEL é=😀\n";
        for variant in [text.to_owned(), text.replace('\n', "\r")] {
            assert_eq!(decode(variant.as_bytes()).unwrap(), text);
            for marked in [format!("\u{feff}{variant}"), variant] {
                for order in [u16::to_le_bytes, u16::to_be_bytes] {
                    assert_eq!(decode(&marked.encode_utf16().flat_map(order).collect::<Vec<_>>()).unwrap(), text);
                }
            }
        }
        assert_eq!(decode(b"# \xe9\r\nRUN tr -d '\r'\r\n").unwrap(), "# \u{fffd}\r\nRUN tr -d '\r'\r\n");
    }

    #[test]
    fn unreadable_files_are_rejected_with_the_cause() {
        assert!(decode(b"\xff\xfe\0\0F\0\0\0").unwrap_err().contains("UTF-32"));
        assert!(decode(b"\xff\xfeF\0R").unwrap_err().contains("not valid UTF-16"));
        assert!(decode(&vec![b'#'; MAX_FILE_BYTES]).is_ok());
        assert!(decode(&vec![b'#'; MAX_FILE_BYTES + 1]).unwrap_err().contains("1 MiB"));
    }
}
