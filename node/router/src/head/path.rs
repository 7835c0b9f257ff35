//! Gives a path one spelling, by which its route is chosen and which the replica gets. Else `/%61dmin` or `//admin` would go round a route that
//! guards `/admin`. Pure.

use http::uri::PathAndQuery;

use crate::refusal::Refusal;

/// Letters lose their `%`, and empty segments and `.` go. `%2F` stays. What any server reads as `..` is refused.
pub(super) fn plain(target: PathAndQuery) -> Result<PathAndQuery, Refusal> {
    let (path, refusal) = (target.path(), Refusal::unclear("its path must begin with / and have no .."));
    let is_odd = |pair: &[u8]| matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\']);
    if path.starts_with('/') && !path.as_bytes().windows(2).any(is_odd) {
        return Ok(target);
    }
    let decoded = decoded(path, "-._~").filter(|path| path.starts_with('/')).ok_or(refusal)?;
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

/// What some servers make of a plain path: they decode all, take `\` for `/`, and leave out what follows a `;`. None when there is no such sign.
pub(super) fn loose(path: &str) -> Option<String> {
    let decoded = decoded(Some(path).filter(|path| path.contains(['%', ';', '\\']))?, "/\\;:@!$&'()*+,=")?;
    Some(decoded.split(['/', '\\']).filter_map(|segment| segment.split(';').next()).collect::<Vec<_>>().join("/"))
}

/// None when a `%` has no two digits: what follows it could become them.
fn decoded(path: &str, signs: &str) -> Option<String> {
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
        fn a_plain_path_has_no_other_reading(path in r"/(/|\.|%2e|%2F|%61|%32|%|e|;|\?){0,10}") {
            if let Ok(once) = plain(path.parse().unwrap()) {
                prop_assert_eq!(plain(once.clone()), Ok(once.clone()));
                let path = format!("{}/", once.path().trim_end_matches('/'));
                prop_assert!(["//", "/./", "/../", "%2e", "%61"].iter().all(|odd| !path.contains(odd)), "{}", once);
            }
        }
    }
}
