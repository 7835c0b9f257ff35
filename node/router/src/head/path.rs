//! Pure path normalization, and the other ways in which servers interpret a path. The normalized
//! path selects the route. Otherwise `/%61dmin` or `//admin` could bypass a route that protects
//! `/admin`.

use http::uri::PathAndQuery;

use crate::error_response::ErrorResponse;

pub(crate) const INVALID_PATH: &str =
    "invalid request path: it must start with / and must not contain .. segments or malformed percent-encoding";
const UNRESERVED_SIGNS: &str = "-._~";

/// Decodes percent-encoded unreserved characters and removes empty and `.` segments. `%2F` is kept.
/// A path that any server could interpret as containing `..` is rejected.
pub(super) fn normalize(target: PathAndQuery) -> Result<PathAndQuery, ErrorResponse> {
    let (path, refusal) = (target.path(), ErrorResponse::bad_request(INVALID_PATH));
    let is_odd = |pair: &[u8]| matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\']);
    if path.starts_with('/') && !path.as_bytes().windows(2).any(is_odd) {
        return Ok(target);
    }
    let decoded = percent_decode(path, UNRESERVED_SIGNS).filter(|path| path.starts_with('/')).ok_or(refusal)?;
    let loose = decoded.replace("%2F", "/").replace("%5C", "/");
    if loose.split(['/', '\\']).any(|segment| segment.split(';').next() == Some("..")) {
        return Err(refusal);
    }
    let mut plain: String = decoded.split('/').filter(|segment| !["", "."].contains(segment)).flat_map(|segment| ["/", segment]).collect();
    if decoded.ends_with('/') || decoded.ends_with("/.") {
        plain.push('/');
    }
    plain.extend(target.query().into_iter().flat_map(|query| ["?", query]));
    plain.try_into().map_err(|_| refusal)
}

/// Normalizes a target after resolving everything that a server could interpret as a `..` segment.
/// Returns `None` if the path is malformed or climbs above the root.
pub(super) fn resolve_parents(target: &PathAndQuery) -> Option<PathAndQuery> {
    let decoded = percent_decode(target.path().strip_prefix('/')?, "-._~/\\;")?;
    let mut segments = Vec::new();
    for segment in decoded.split(['/', '\\']) {
        match segment.split(';').next() {
            Some("..") => _ = segments.pop()?,
            Some("" | ".") => {}
            _ => segments.push(segment),
        }
    }
    let query = target.query().map(|query| format!("?{query}")).unwrap_or_default();
    normalize(format!("/{}{query}", segments.join("/")).try_into().ok()?).ok()
}

/// Returns a path as servers see it that do not normalize it, or that only decode it, or that only
/// remove its empty and `.` segments.
pub(crate) fn partly_normalized(path: &str) -> [String; 3] {
    let merged = path.split('/').filter(|segment| !["", "."].contains(segment)).flat_map(|segment| ["/", segment]);
    let merged = merged.chain(path.ends_with('/').then_some("/")).collect();
    [path.to_owned(), percent_decode(path, UNRESERVED_SIGNS).unwrap_or_default(), merged]
}

/// Returns what remains of a path such as `//a/b` if a server parses it as a URL with the host `a`,
/// or `None` if the path does not start with two slashes.
pub(crate) fn without_authority(path: &str) -> Option<&str> {
    let rest = path.strip_prefix('/')?.strip_prefix(['/', '\\'])?.trim_start_matches(['/', '\\']);
    Some(rest.find(['/', '\\']).map_or("", |end| &rest[end..]))
}

/// Returns a normalized path as lenient servers interpret it: they decode reserved characters,
/// treat `\` as `/`, and drop the rest of a segment after `;`. Returns `None` if the path has no
/// such character.
pub(super) fn lenient_path(path: &str) -> Option<String> {
    let decoded = percent_decode(Some(path).filter(|path| path.contains(['%', ';', '\\']))?, "/\\;:@!$&'()*+,=")?;
    Some(decoded.split(['/', '\\']).filter_map(|segment| segment.split(';').next()).collect::<Vec<_>>().join("/"))
}

/// Decodes percent-encoded alphanumeric characters and the characters in `signs`. Returns `None` if
/// a `%` is not followed by two hex digits, because decoding the text after it could create a new
/// escape sequence.
fn percent_decode(path: &str, signs: &str) -> Option<String> {
    let mut pieces = path.split('%');
    let mut decoded = pieces.next()?.to_owned();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2).filter(|(digits, _)| !digits.starts_with('+'))?;
        match char::from(u8::from_str_radix(digits, 16).ok()?) {
            letter if letter.is_ascii_alphanumeric() || signs.contains(letter) => decoded.push(letter),
            _ => decoded.extend(["%", &digits.to_ascii_uppercase()]),
        }
        decoded.push_str(rest);
    }
    Some(decoded)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn path_normalization_is_idempotent_and_leaves_no_ambiguous_segments(path in r"/(/|\.|%2e|%2F|%61|%32|%|e|;|\?){0,10}") {
            if let Ok(once) = normalize(path.parse().unwrap()) {
                prop_assert_eq!(normalize(once.clone()), Ok(once.clone()));
                let path = format!("{}/", once.path().trim_end_matches('/'));
                prop_assert!(["//", "/./", "/../", "%2e", "%61"].iter().all(|odd| !path.contains(odd)), "{}", once);
            }
        }
    }
}
