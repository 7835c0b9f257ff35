//! Decodes the bytes of a file: UTF-8, or UTF-16 with a byte order mark, with any kind of line end.

/// Decodes a Compose file. In YAML, every CR is a line break or a part of one.
pub(crate) fn decode_yaml(bytes: &[u8]) -> Result<String, String> {
    let text = match utf16(bytes) {
        Some(text) => text?,
        None => str::from_utf8(bytes).map(ToOwned::to_owned).map_err(|error| {
            let line = bytes.get(..error.valid_up_to()).unwrap_or_default().split(|byte| *byte == b'\n').count();
            format!("line {line} is not valid UTF-8; save the file as UTF-8")
        })?,
    };
    Ok(with_line_feeds(content(&text)?))
}

/// Decodes an environment or label file. As in Compose, bytes that are not UTF-8 become replacement
/// characters. A CR can be part of a value, so it ends lines only if most lines end with it.
pub(crate) fn decode_env(bytes: &[u8]) -> Result<String, String> {
    let text = utf16(bytes).unwrap_or_else(|| Ok(String::from_utf8_lossy(bytes).into_owned()))?;
    let text = content(&text)?;
    let lone_returns = text.matches('\r').count() - text.matches("\r\n").count();
    Ok(if lone_returns > text.matches('\n').count() { with_line_feeds(text) } else { text.to_owned() })
}

/// Decodes UTF-16. Returns `None` if the file does not start with its byte order mark.
fn utf16(bytes: &[u8]) -> Option<Result<String, String>> {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return None,
    };
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
    Some(text.ok().filter(|_| rest.is_empty()).ok_or_else(|| "the file is not valid UTF-16; save it as UTF-8".to_owned()))
}

/// Removes the byte order mark, and rejects a file that is not text in the assumed encoding.
fn content(text: &str) -> Result<&str, String> {
    if text.contains('\0') {
        return Err("the file contains NUL bytes, so it is binary or in an unsupported encoding; save it as UTF-8".to_owned());
    }
    Ok(text.trim_start_matches('\u{feff}'))
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}
