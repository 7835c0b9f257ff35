//! Parses a registry's authentication challenge (`WWW-Authenticate`, RFC 9110 section 11.6.1).

/// The authentication scheme that a registry requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Challenge {
    /// A user name and password with each request.
    Basic,
    /// A token that is fetched from `realm`.
    Bearer(Bearer),
}

/// The parameters for fetching a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Bearer {
    /// The URL of the token server. The caller decides whether to trust it.
    pub(super) realm: String,
    /// The name that identifies the registry to the token server.
    pub(super) service: Option<String>,
    /// The access that the request needs.
    pub(super) scope: Option<String>,
}

/// Parses one header. Returns `None` for an unsupported scheme.
pub(super) fn parse(header: &str) -> Option<Challenge> {
    let (scheme, rest) = header.trim().split_once(' ').unwrap_or((header.trim(), ""));
    if scheme.eq_ignore_ascii_case("basic") {
        return Some(Challenge::Basic);
    }
    if !scheme.eq_ignore_ascii_case("bearer") {
        return None;
    }
    let (mut realm, mut service, mut scope) = (None, None, None);
    let mut rest = rest;
    while let Some((key, value, after)) = parameter(rest) {
        match key.to_ascii_lowercase().as_str() {
            "realm" => realm = Some(value),
            "service" => service = Some(value),
            "scope" => scope = Some(value),
            _ => {}
        }
        rest = after;
    }
    Some(Challenge::Bearer(Bearer { realm: realm?, service, scope }))
}

/// Parses a leading `key=value` or `key="value"`. Returns the key, the value and the remaining
/// text.
fn parameter(text: &str) -> Option<(&str, String, &str)> {
    let (key, rest) = text.trim_start_matches([' ', ',']).split_once('=')?;
    let Some(quoted) = rest.strip_prefix('"') else {
        let (value, after) = rest.split_once(',').unwrap_or((rest, ""));
        return Some((key.trim(), value.trim().to_owned(), after));
    };
    let mut value = String::new();
    let mut chars = quoted.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '"' => return Some((key.trim(), value, quoted.get(at + 1..).unwrap_or(""))),
            '\\' => value.extend(chars.next().map(|(_, escaped)| escaped)),
            char => value.push(char),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn authentication_challenges_are_parsed() {
        let bearer = |realm: &str, service: Option<&str>| {
            Some(Challenge::Bearer(Bearer { realm: realm.to_owned(), service: service.map(str::to_owned), scope: Some("x".to_owned()) }))
        };
        for (header, expected) in [
            (r#"Basic realm="x""#, Some(Challenge::Basic)),
            ("basic", Some(Challenge::Basic)),
            (r#"Bearer realm="https://a/token",service="reg, the \"one\"",scope="x""#, bearer("https://a/token", Some("reg, the \"one\""))),
            ("bearer scope=x, realm=https://a", bearer("https://a", None)),
            ("Bearer service=x", None),
            (r#"Bearer realm="open"#, None),
            ("Negotiate", None),
            ("", None),
        ] {
            assert_eq!(parse(header), expected, "{header}");
        }
    }

    proptest! {
        #[test]
        fn parsing_terminates_and_never_panics(text in "(Bearer )?[a-z=\",\\\\é ]{0,40}") {
            let _ = parse(&text);
        }
    }
}
