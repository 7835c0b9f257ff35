//! Encodes log lines for syslog, journald, GELF and Fluentd. This module performs no I/O.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use cluster_types::logging::{SYSLOG_FACILITIES, TAG_FIELDS};
use cluster_types::{LogDriver, Logging};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::json;

use super::attributes::journal_name;
use crate::LogLine;

/// The maximum payload of a GELF datagram. This size avoids IP fragmentation, and Graylog's
/// receiver library reads no more at once.
const GELF_CHUNK_BYTES: usize = 1_400;
/// The maximum size of a syslog message. rsyslog truncates longer ones or treats the rest as
/// another message.
const MAX_SYSLOG_BYTES: usize = 8_000;
/// The magic bytes that start a GELF chunk.
const GELF_MAGIC: [u8; 2] = [0x1e, 0x0f];
/// The `daemon` facility, the usual default for containers.
const DEFAULT_FACILITY: usize = 3;

/// The container metadata that is sent to log receivers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContainerMetadata {
    /// The container name, such as `web.3`.
    pub(crate) name: String,
    /// The task ID.
    pub(crate) id: String,
    /// The image reference from the spec.
    pub(crate) image: String,
    /// The image ID.
    pub(crate) image_id: String,
    /// The host's name.
    pub(crate) host: String,
    /// The selected labels and environment variables.
    pub(crate) attributes: Vec<(String, String)>,
}

impl ContainerMetadata {
    /// Returns the short form of the ID.
    fn short_id(&self) -> String {
        self.id.chars().take(12).collect()
    }

    /// Returns the log tag: the expanded `tag` option, or the container name by default.
    fn tag(&self, logging: &Logging) -> String {
        let values = [&self.name, &self.short_id(), &self.id, &self.image, &self.image_id];
        let given = logging.options.get("tag").filter(|tag| !tag.is_empty()).cloned().unwrap_or_else(|| self.name.clone());
        TAG_FIELDS.iter().zip(values).fold(given, |tag, (field, value)| tag.replace(&format!("{{{{{field}}}}}"), value))
    }
}

/// The position of a record within a line that was split across several records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LineFragment {
    /// The timestamp of the line's first record.
    begun_ns: u64,
    /// The 1-based index of this record.
    ordinal: u64,
    is_last: bool,
}

/// Tracks the current split line of stdout and of stderr.
#[derive(Debug, Default)]
pub(super) struct FragmentTracker([Option<LineFragment>; 2]);

impl FragmentTracker {
    /// Returns the position of the next record, or `None` if it is a complete line.
    pub(super) fn next(&mut self, line: &LogLine) -> Option<LineFragment> {
        let before = &mut self.0[usize::from(line.stderr)];
        let (begun_ns, ordinal) = match before.take() {
            Some(piece) => (piece.begun_ns, piece.ordinal + 1),
            None if line.partial => (line.at_ns, 1),
            None => return None,
        };
        let piece = LineFragment { begun_ns, ordinal, is_last: !line.partial };
        *before = line.partial.then_some(piece);
        Some(piece)
    }
}

impl LineFragment {
    /// Returns the partial-message fields, named as in Docker.
    fn fields(self, source: &ContainerMetadata) -> [(&'static str, String); 3] {
        let id = format!("{}-{}", source.id, self.begun_ns);
        [("partial_id", id), ("partial_ordinal", self.ordinal.to_string()), ("partial_last", self.is_last.to_string())]
    }
}

/// Encodes a line as one or more messages for the log driver. With `is_stream`, the messages are
/// framed.
pub(super) fn messages(
    logging: &Logging,
    source: &ContainerMetadata,
    (line, piece): (&LogLine, Option<LineFragment>),
    is_stream: bool,
) -> Vec<Vec<u8>> {
    let tag = source.tag(logging);
    match logging.driver {
        LogDriver::Syslog => syslog(logging, source, &tag, line, is_stream),
        LogDriver::Journald => vec![journal(source, &tag, line, piece)],
        LogDriver::Gelf => gelf(source, &tag, line, is_stream),
        LogDriver::Fluentd => vec![fluentd(source, &tag, line, piece)],
        LogDriver::Local | LogDriver::JsonFile | LogDriver::None => Vec::new(),
    }
}

/// Returns the syslog severity. As in Docker, stderr is `err` and stdout is `info`.
fn severity(line: &LogLine) -> usize {
    if line.stderr { 3 } else { 6 }
}

fn time(line: &LogLine) -> Timestamp {
    Timestamp::from_nanosecond(i128::from(line.at_ns)).unwrap_or_default()
}

fn syslog(logging: &Logging, source: &ContainerMetadata, tag: &str, line: &LogLine, is_stream: bool) -> Vec<Vec<u8>> {
    let named = |text: &String| SYSLOG_FACILITIES.iter().position(|facility| *facility == text.as_str()).or_else(|| text.parse().ok());
    let facility = logging.options.get("syslog-facility").and_then(named).unwrap_or(DEFAULT_FACILITY);
    let priority = facility * 8 + severity(line);
    let local = || time(line).to_zoned(TimeZone::system()).strftime("%b %e %H:%M:%S").to_string();
    // RFC 5424 header fields cannot contain spaces.
    let word = |text: &str| text.replace(char::is_whitespace, "_");
    let head = match logging.options.get("syslog-format").map(String::as_str).unwrap_or_default() {
        "rfc5424" => format!("<{priority}>1 {:.0} {} {} - - - ", time(line), source.host, word(tag)),
        "rfc5424micro" => format!("<{priority}>1 {:.6} {} {} - - - ", time(line), source.host, word(tag)),
        "rfc3164" => format!("<{priority}>{} {} {tag}: ", local(), source.host),
        _ => format!("<{priority}>{} {tag}: ", local()),
    };
    if !is_stream {
        return split_text(&line.text, MAX_SYSLOG_BYTES.saturating_sub(head.len())).map(|part| [head.as_bytes(), part].concat()).collect();
    }
    // Escape NUL bytes. Some servers treat them as a message delimiter, which would let a container
    // forge messages from other sources.
    let text = line.text.split(|byte| *byte == 0).collect::<Vec<_>>().join(b"#000".as_slice());
    split_text(&text, MAX_SYSLOG_BYTES.saturating_sub(head.len())).map(|part| [head.as_bytes(), part, b"\n"].concat()).collect()
}

/// Splits text into chunks of at most `most` bytes. Empty text gives one empty chunk.
fn split_text(text: &[u8], most: usize) -> impl Iterator<Item = &[u8]> {
    let most = most.max(1);
    (0..text.len().div_ceil(most).max(1)).map(move |number| &text[number * most..text.len().min((number + 1) * most)])
}

/// Encodes a line in the journal's native protocol, with one field per line. A log line never
/// contains a newline.
fn journal(source: &ContainerMetadata, tag: &str, line: &LogLine, piece: Option<LineFragment>) -> Vec<u8> {
    let fields = [
        ("PRIORITY", severity(line).to_string()),
        ("SYSLOG_IDENTIFIER", tag.to_owned()),
        // Send the line's own timestamp, because the journal records only the time of receipt.
        ("SYSLOG_TIMESTAMP", time(line).to_string()),
        ("CONTAINER_TAG", tag.to_owned()),
        ("CONTAINER_NAME", source.name.clone()),
        ("CONTAINER_ID", source.short_id()),
        ("CONTAINER_ID_FULL", source.id.clone()),
        ("IMAGE_NAME", source.image.clone()),
    ];
    let mut message = fields.map(|(name, value)| format!("{name}={value}\n")).concat().into_bytes();
    if line.partial {
        message.extend_from_slice(b"CONTAINER_PARTIAL_MESSAGE=true\n");
    }
    for (name, value) in piece.into_iter().flat_map(|piece| piece.fields(source)) {
        message.extend_from_slice(format!("CONTAINER_{}={value}\n", name.to_uppercase()).as_bytes());
    }
    for (name, value) in source.attributes.iter().map(|(name, value)| (journal_name(name), value)).filter(|(name, _)| !name.is_empty()) {
        put_field(&mut message, &name, value.as_bytes());
    }
    message.extend_from_slice(b"MESSAGE=");
    message.extend_from_slice(&line.text);
    message.push(b'\n');
    message
}

/// Appends a length-prefixed field, whose value may contain newlines.
fn put_field(message: &mut Vec<u8>, name: &str, value: &[u8]) {
    message.extend_from_slice(name.as_bytes());
    message.push(b'\n');
    message.extend_from_slice(&(value.len() as u64).to_le_bytes());
    message.extend_from_slice(value);
    message.push(b'\n');
}

fn gelf(source: &ContainerMetadata, tag: &str, line: &LogLine, is_stream: bool) -> Vec<Vec<u8>> {
    // Graylog rejects empty messages and logs an error for each.
    if line.text.trim_ascii().is_empty() {
        return Vec::new();
    }
    let mut text = json!({
        "version": "1.1",
        "host": source.host,
        "short_message": String::from_utf8_lossy(&line.text),
        // Seconds, with millisecond precision.
        "timestamp": serde_json::Number::from_f64((line.at_ns / 1_000_000) as f64 / 1_000.0),
        "level": severity(line),
        "_container_name": source.name,
        "_container_id": source.id,
        "_image_name": source.image,
        "_image_id": source.image_id,
        "_tag": tag,
    });
    for (name, value) in &source.attributes {
        text[format!("_{}", name.trim_start_matches('_'))] = json!(value);
    }
    let mut message = text.to_string().into_bytes();
    if is_stream {
        message.push(0);
        return vec![message];
    }
    if message.len() <= GELF_CHUNK_BYTES {
        return vec![message];
    }
    let count = message.len().div_ceil(GELF_CHUNK_BYTES);
    // An 8-byte ID links the chunks of a message. The timestamp alone is not unique, because lines
    // from one write share it.
    let mut id = DefaultHasher::new();
    (&source.id, line.at_ns, &message).hash(&mut id);
    let id = id.finish().to_be_bytes();
    let part = |(number, part): (usize, &[u8])| {
        let order = [number, count].map(|number| u8::try_from(number).unwrap_or(u8::MAX));
        [GELF_MAGIC.as_slice(), &id, &order, part].concat()
    };
    message.chunks(GELF_CHUNK_BYTES).enumerate().map(part).collect()
}

/// Encodes a line in the Fluentd forward protocol: `[tag, time, record]` in MessagePack.
fn fluentd(source: &ContainerMetadata, tag: &str, line: &LogLine, piece: Option<LineFragment>) -> Vec<u8> {
    let stream = if line.stderr { "stderr" } else { "stdout" };
    let long = piece.map(|piece| piece.fields(source));
    let mut record: Vec<(&str, &[u8])> = vec![
        ("container_id", source.id.as_bytes()),
        ("container_name", source.name.as_bytes()),
        ("source", stream.as_bytes()),
        ("log", &line.text),
    ];
    if let Some(fields) = &long {
        record.push(("partial_message", b"true"));
        record.extend(fields.iter().map(|(key, value)| (*key, value.as_bytes())));
    }
    record.extend(source.attributes.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
    let seconds = u32::try_from(line.at_ns / 1_000_000_000).unwrap_or(u32::MAX);
    let mut message = vec![0x93];
    put_msgpack_str(&mut message, tag.as_bytes());
    message.push(0xce);
    message.extend_from_slice(&seconds.to_be_bytes());
    message.push(0xde);
    message.extend_from_slice(&u16::try_from(record.len()).unwrap_or(u16::MAX).to_be_bytes());
    for (key, value) in record.into_iter().take(usize::from(u16::MAX)) {
        put_msgpack_str(&mut message, key.as_bytes());
        put_msgpack_str(&mut message, value);
    }
    message
}

/// Appends a MessagePack `str 32`.
fn put_msgpack_str(message: &mut Vec<u8>, text: &[u8]) {
    message.push(0xdb);
    message.extend_from_slice(&u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
    message.extend_from_slice(text);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source() -> ContainerMetadata {
        let [name, id, image, image_id, host] = ["web.1", "abcdefghijklmnopq", "web:1", "sha256:7", "h1"].map(str::to_owned);
        let attributes = vec![("com.team".to_owned(), "a\nMESSAGE=b".to_owned())];
        ContainerMetadata { name, id, image, image_id, host, attributes }
    }

    fn line(text: &[u8]) -> LogLine {
        LogLine { at_ns: 1_700_000_000_123_456_789, stderr: true, text: text.to_vec(), partial: false }
    }

    fn logging(driver: LogDriver, options: &[(&str, &str)]) -> Logging {
        Logging { driver, options: options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect() }
    }

    fn all(logging: &Logging, text: &[u8], is_stream: bool) -> Vec<Vec<u8>> {
        messages(logging, &source(), (&line(text), None), is_stream)
    }

    fn one(logging: &Logging, is_stream: bool) -> String {
        let all = all(logging, b"it broke", is_stream);
        assert_eq!(all.len(), 1);
        String::from_utf8_lossy(&all[0]).into_owned()
    }

    #[test]
    fn syslog_messages_use_the_configured_format() {
        let of = |options: &[(&str, &str)]| one(&logging(LogDriver::Syslog, options), true);
        let text = of(&[("syslog-format", "rfc5424"), ("syslog-facility", "local0"), ("tag", "{{.ImageName}}/{{.ID}} x")]);
        assert_eq!(text, "<131>1 2023-11-14T22:13:20Z h1 web:1/abcdefghijkl_x - - - it broke\n");
        assert_eq!(of(&[("syslog-format", "rfc5424micro")]), "<27>1 2023-11-14T22:13:20.123456Z h1 web.1 - - - it broke\n");
        let text = of(&[]);
        assert!(text.starts_with("<27>Nov 1") && text.ends_with(" web.1: it broke\n"), "{text}");
    }

    #[test]
    fn syslog_messages_are_split_at_the_size_limit_and_nul_bytes_are_escaped() {
        let syslog = logging(LogDriver::Syslog, &[]);
        let (long, empty) = (all(&syslog, &[b'x'; 16_384], false), all(&syslog, b"", false));
        assert!(long.len() == 3 && long.iter().all(|part| part.len() <= MAX_SYSLOG_BYTES && part.starts_with(b"<27>")), "{}", long.len());
        assert_eq!(long.iter().flatten().filter(|byte| **byte == b'x').count(), 16_384);
        assert!(empty.len() == 1 && empty[0].ends_with(b"web.1: "));
        let forged = all(&syslog, b"a\0<13>other: it is fine", true);
        assert!(forged.len() == 1 && forged[0].ends_with(b" web.1: a#000<13>other: it is fine\n"));
    }

    #[test]
    fn fragments_of_a_long_line_are_numbered() {
        let (mut pieces, mut fluentd, journald) = (FragmentTracker::default(), Vec::new(), logging(LogDriver::Journald, &[]));
        for partial in [false, true, true, false, false] {
            let line = LogLine { partial, ..line(b"x") };
            let piece = pieces.next(&line);
            fluentd.push(piece.map(|piece| (piece.ordinal, piece.is_last)));
            let text = String::from_utf8(messages(&journald, &source(), (&line, piece), false).remove(0)).unwrap();
            assert_eq!(text.contains("CONTAINER_PARTIAL_ID=abcdefghijklmnopq-1700000000123456789\n"), piece.is_some(), "{text}");
        }
        assert_eq!(fluentd, [None, Some((1, false)), Some((2, false)), Some((3, true)), None]);
    }

    #[test]
    fn journald_entries_are_encoded_as_fields() {
        let text = one(&logging(LogDriver::Journald, &[]), false);
        assert!(
            text.contains("\nSYSLOG_TIMESTAMP=2023-11-14T22:13:20.123456789Z\n") && text.contains("\nCONTAINER_ID=abcdefghijkl\n"),
            "{text}"
        );
        // A multi-line value cannot inject fields.
        assert!(text.contains("\nCOM_TEAM\n\u{b}\0\0\0\0\0\0\0a\nMESSAGE=b\n"), "{text:?}");
        assert!(text.starts_with("PRIORITY=3\nSYSLOG_IDENTIFIER=web.1\n") && text.ends_with("\nMESSAGE=it broke\n"), "{text}");
    }

    #[test]
    fn gelf_messages_are_json_and_their_chunks_share_a_message_id() {
        let gelf = logging(LogDriver::Gelf, &[]);
        let read: serde_json::Value = serde_json::from_str(&one(&gelf, false)).unwrap();
        assert_eq!((&read["short_message"], &read["level"]), (&json!("it broke"), &json!(3)));
        assert_eq!((&read["timestamp"], &read["_com.team"]), (&json!(1_700_000_000.123), &json!("a\nMESSAGE=b")));
        let parts = all(&gelf, &[b'x'; 16_000], false);
        assert!(parts.len() == 12 && parts.iter().all(|part| part.starts_with(&GELF_MAGIC) && part[2..10] == parts[0][2..10]));
        assert_eq!(
            parts.iter().map(|part| (part[10], part[11])).collect::<Vec<_>>(),
            (0..12).map(|number| (number, 12)).collect::<Vec<_>>()
        );
        // Lines with the same timestamp get different message IDs.
        assert_ne!(all(&gelf, &[b'y'; 16_000], false)[0][2..10], parts[0][2..10]);
        assert!(all(&gelf, b" \t", false).is_empty());
        let whole: Vec<u8> = parts.iter().flat_map(|part| &part[12..]).copied().collect();
        assert!(serde_json::from_slice::<serde_json::Value>(&whole).is_ok());
    }

    #[test]
    fn fluentd_gets_message_pack() {
        let all = all(&logging(LogDriver::Fluentd, &[]), b"it broke", true);
        assert_eq!(all[0][..7], [0x93, 0xdb, 0, 0, 0, 5, b'w']);
        let told = String::from_utf8_lossy(&all[0]).into_owned();
        assert!(told.contains("it broke") && told.contains("com.team"), "{told}");
    }
}
