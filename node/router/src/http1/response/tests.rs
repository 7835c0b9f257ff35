//! Compares the decoder with hyper's client, and tests its limits.

use http_body_util::{BodyExt as _, Empty};
use hyper_util::rt::TokioIo;
use itertools::iproduct;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

/// The status, the headers, the data and the trailers.
type Decoded = (StatusCode, HeaderMap, Vec<u8>, HeaderMap);

const STARTS: [&str; 8] = [
    "HTTP/1.1 200 OK",
    "HTTP/1.0 404",
    "|HTTP/1.1 500 Oh dear",
    "HTTP/1.1 204 No Content",
    "HTTP/1.1 304 X",
    "HTTP/1.1 100 Continue||HTTP/1.1 103 X|Link: a||HTTP/1.1 201 Created",
    "HTTP/1.1 099 X",
    "HTTP/2 200 OK",
];
const HEADERS: [&str; 15] = [
    "",
    "A: 1\nA:|B:  é |",
    "A : 1|",
    "A: 1| folded|",
    "Content-Length: 0|",
    "Content-Length: 3|",
    "Content-Length: 3, 3|Content-Length: 03|",
    "Content-Length: 3|Content-Length: 2|",
    "Content-Length: +3|",
    "Content-Length:|",
    "Content-Length: 99999999999999999999|",
    "Transfer-Encoding: chunked|",
    "Content-Length: 1|Transfer-Encoding: identity, CHUNKED|",
    "Transfer-Encoding: chunked|Transfer-Encoding: identity|",
    "Transfer-Encoding: identity|",
];
const BODIES: [&str; 13] = [
    "",
    "ab",
    "0||",
    "2|ab|A;x=y|0123456789|0||",
    "01 |a|0|Sum: 1|Other: 2||",
    "2|ab|",
    "2|ab|0|",
    "1|ab|0||",
    "1\na|0||",
    "1;\n|a|0||",
    "||",
    "-1|a|0||",
    "10000000000000001|a|0||",
];

/// Decodes input that arrives `step` bytes at a time. Also returns whether another response may follow.
fn decode(bytes: &[u8], step: usize) -> Option<(Decoded, bool)> {
    let (mut decoder, mut input, mut reads) = (ResponseDecoder::new(false), BytesMut::new(), bytes.chunks(step));
    let head = loop {
        match decoder.head(&mut input).ok()? {
            Some(head) => break head.into_parts().0,
            None => input.extend_from_slice(reads.next()?),
        }
    };
    let (mut data, mut trailers) = (Vec::new(), HeaderMap::new());
    loop {
        match decoder.body(&mut input).ok()? {
            BodyStep::Frame(frame) if frame.is_data() => data.extend(frame.into_data().unwrap()),
            BodyStep::Frame(frame) => trailers = frame.into_trailers().unwrap(),
            BodyStep::NeedsInput if reads.len() == 0 => decoder.end_of_input().ok()?,
            BodyStep::NeedsInput => input.extend_from_slice(reads.next()?),
            BodyStep::End => return Some(((head.status, head.headers, data, trailers), decoder.allows_reuse())),
        }
    }
}

async fn decode_with_hyper(bytes: Vec<u8>) -> Option<Decoded> {
    let (client, mut server) = tokio::io::duplex(4_096);
    tokio::spawn(async move { server.read_u8().await.and(server.write_all(&bytes).await) });
    let mut builder = hyper::client::conn::http1::Builder::new();
    builder.allow_spaces_after_header_name_in_responses(true).allow_obsolete_multiline_headers_in_responses(true);
    let (mut sender, connection) = builder.handshake(TokioIo::new(client)).await.unwrap();
    tokio::spawn(connection);
    let (head, body) = sender.send_request(http::Request::new(Empty::<Bytes>::new())).await.ok()?.into_parts();
    let body = body.collect().await.ok()?;
    let trailers = body.trailers().cloned().unwrap_or_default();
    Some((head.status, head.headers, body.to_bytes().into(), trailers))
}

fn message(start: &str, headers: &str, body: &str) -> Vec<u8> {
    format!("{start}|{headers}|{body}").replace('|', "\r\n").into()
}

#[tokio::test]
async fn responses_are_accepted_and_rejected_as_by_hyper() {
    let mut accepted = 0;
    for (start, headers, body) in iproduct!(STARTS, HEADERS, BODIES) {
        let bytes = message(start, headers, body);
        // hyper refuses a transfer coding in HTTP/1.0, which the router reads as in HTTP/1.1, except for trailers.
        let expected = decode_with_hyper(message(&start.replace("HTTP/1.0", "HTTP/1.1"), headers, body)).await;
        let expected = expected.map(|it| if start.starts_with("HTTP/1.0") { (it.0, it.1, it.2, HeaderMap::new()) } else { it });
        accepted += usize::from(expected.is_some());
        for step in [1, 2, 7, 4_096] {
            assert_eq!(decode(&bytes, step).map(|(decoded, _)| decoded), expected, "{start}|{headers}|{body} in steps of {step}");
        }
    }
    assert!((400..1_000).contains(&accepted), "{accepted}");
}

#[test]
fn a_transfer_coding_that_the_router_cannot_undo_is_rejected() {
    for coding in ["gzip, chunked", "gzip", "xchunked", "é, chunked"] {
        assert_eq!(decode(&message(STARTS[0], &format!("Transfer-Encoding: {coding}|"), "0||"), 5), None, "{coding}");
    }
}

#[test]
fn only_a_persistent_connection_with_a_delimited_body_is_reused() {
    for (start, headers, expected) in [
        ("HTTP/1.1 200 OK", "Content-Length: 0|", true),
        ("HTTP/1.1 200 OK", "", false),
        ("HTTP/1.1 204 X", "Connection: keep-alive|Connection: a, Close|", false),
        ("HTTP/1.0 204 X", "", false),
        ("HTTP/1.0 204 X", "Connection: Keep-Alive|", true),
        ("HTTP/1.0 204 X", "Connection: Keep-Alive|Transfer-Encoding: chunked|", false),
        ("HTTP/1.1 101 X", "", false),
    ] {
        assert_eq!(decode(&message(start, headers, ""), 5).unwrap().1, expected, "{start}|{headers}");
    }
}

#[test]
fn headers_trailers_and_chunk_lines_are_limited() {
    let accepts = |headers: &str, body: &str| decode(&message(STARTS[0], headers, body), 1_000).is_some();
    let chunked = "Transfer-Encoding: chunked|";
    for (margin, expected) in [(50, true), (0, false)] {
        for fields in ["A: b|".repeat(MAX_FIELDS + 1 - margin), format!("A: {}|", "b".repeat(MAX_SECTION_BYTES - margin))] {
            assert_eq!([accepts(&fields, ""), accepts(chunked, &format!("0|{fields}|"))], [expected; 2]);
        }
        assert_eq!(accepts(chunked, &format!("0;{}||", "x".repeat(MAX_CHUNK_LINE_BYTES - margin))), expected);
    }
    assert!(ResponseDecoder::new(false).head(&mut "-ERR unknown command\r\n".into()).is_err());
}

proptest! {
    #[test]
    fn the_result_for_damaged_input_does_not_depend_on_how_it_arrives(
        body in 0..BODIES.len(),
        damage in prop::collection::vec((any::<prop::sample::Index>(), prop::sample::select(&b"\r\n\0 :;0f\xff"[..])), 0..3),
        step in 1..9_usize,
    ) {
        let mut bytes = message(STARTS[5], "Transfer-Encoding: chunked|", BODIES[body]);
        damage.into_iter().for_each(|(index, byte)| *index.get_mut(&mut bytes) = byte);
        prop_assert_eq!(decode(&bytes, step), decode(&bytes, bytes.len()));
    }
}
