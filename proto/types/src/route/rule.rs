//! A parser for routing rules in the syntax of Traefik 2 and 3, such as ``Host(`a`) &&
//! !PathPrefix(`/b`)``.
//!
//! Regular expressions are not checked here; `decide::validate` does that.

use std::collections::BTreeSet;
use std::str::FromStr;

use ipnet::IpNet;

use super::parse_addresses;

/// The maximum nesting depth of parentheses and negations.
const MAX_DEPTH: usize = 16;

/// A condition on a request. `P` is the type of a regular expression: its source text or its
/// compiled form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rule<P = String> {
    /// Matches if all rules match.
    All(Vec<Self>),
    /// Matches if any rule matches.
    Any(Vec<Self>),
    /// Matches if the rule does not match.
    Not(Box<Self>),
    /// Matches if a part of the request equals this text.
    Equals(Matcher, String),
    /// Matches if a part of the request matches this regular expression.
    Regex(Matcher, P),
    /// Matches if the path starts with this text, even in the middle of a segment.
    PathPrefix(String),
    /// Matches if the client's address is in one of these ranges.
    ClientIp(Vec<IpNet>),
}

/// The part of a request that a rule tests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Matcher {
    /// The host, in lower case.
    Host,
    /// The path.
    Path,
    /// The method.
    Method,
    /// A header.
    Header(String),
    /// A query parameter.
    Query(String),
}

impl Rule {
    /// Returns the only hosts that the rule can match, or `None` if it can match any host.
    #[must_use]
    pub fn hosts(&self) -> Option<BTreeSet<&str>> {
        match self {
            Self::Equals(Matcher::Host, host) => Some([host.as_str()].into()),
            Self::All(rules) => rules.iter().find_map(Self::hosts),
            Self::Any(rules) => rules.iter().try_fold(BTreeSet::new(), |all, rule| Some(&all | &rule.hosts()?)),
            _ => None,
        }
    }

    /// Returns the hosts that the rule names, even if it also matches others.
    #[must_use]
    pub fn named_hosts(&self) -> BTreeSet<&str> {
        match self {
            Self::All(rules) | Self::Any(rules) => rules.iter().flat_map(Self::named_hosts).collect(),
            other => other.hosts().unwrap_or_default(),
        }
    }

    /// Returns whether the rule only compares the host with a list of names.
    #[must_use]
    pub fn is_only_hosts(&self) -> bool {
        matches!(self, Self::Equals(Matcher::Host, _)) || matches!(self, Self::Any(rules) if rules.iter().all(Self::is_only_hosts))
    }

    /// Returns whether the result can depend on the request's path.
    #[must_use]
    pub fn tests_path(&self) -> bool {
        match self {
            Self::All(rules) | Self::Any(rules) => rules.iter().any(Self::tests_path),
            Self::Not(rule) => rule.tests_path(),
            Self::Equals(part, _) | Self::Regex(part, _) => *part == Matcher::Path,
            Self::PathPrefix(prefix) => prefix != "/",
            Self::ClientIp(_) => false,
        }
    }

    /// Compiles the rule's regular expressions with `pattern`.
    ///
    /// # Errors
    /// Returns the first error from `pattern`.
    pub fn compile<P, E>(self, pattern: &impl Fn(&str) -> Result<P, E>) -> Result<Rule<P>, E> {
        let each = |rules: Vec<Self>| rules.into_iter().map(|rule| rule.compile(pattern)).collect::<Result<_, E>>();
        Ok(match self {
            Self::All(rules) => Rule::All(each(rules)?),
            Self::Any(rules) => Rule::Any(each(rules)?),
            Self::Not(rule) => Rule::Not(Box::new(rule.compile(pattern)?)),
            Self::Equals(part, text) => Rule::Equals(part, text),
            Self::Regex(part, text) => Rule::Regex(part, pattern(&text)?),
            Self::PathPrefix(text) => Rule::PathPrefix(text),
            Self::ClientIp(addresses) => Rule::ClientIp(addresses),
        })
    }
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut reader = Parser(text);
        let rule = reader.parse_or(MAX_DEPTH)?;
        if reader.0.trim().is_empty() { Ok(rule) } else { Err(reader.expected("&& or ||")) }
    }
}

/// A recursive descent parser that holds the remaining input.
struct Parser<'a>(&'a str);

impl Parser<'_> {
    fn parse_or(&mut self, depth: usize) -> Result<Rule, String> {
        let all = |reader: &mut Self| Ok(joined(reader.list("&&", |reader| reader.parse_term(depth))?, Rule::All));
        Ok(joined(self.list("||", all)?, Rule::Any))
    }

    fn parse_term(&mut self, depth: usize) -> Result<Rule, String> {
        let depth = depth.checked_sub(1).ok_or("it is nested too deeply")?;
        if self.consume("!") {
            return Ok(Rule::Not(Box::new(self.parse_term(depth)?)));
        }
        let (name, rest) = self.0.split_once('(').ok_or_else(|| self.expected("a matcher such as Host(`shop.example.com`)"))?;
        self.0 = rest;
        let rule = if name.is_empty() { self.parse_or(depth)? } else { matcher(name.trim(), &self.list(",", Self::value)?)? };
        if self.consume(")") { Ok(rule) } else { Err(self.expected(")")) }
    }

    fn value(&mut self) -> Result<String, String> {
        let quote = ["`", "\""].into_iter().find(|quote| self.consume(quote));
        let (value, rest) = quote.and_then(|quote| self.0.split_once(quote)).ok_or_else(|| self.expected("a value in backticks"))?;
        self.0 = rest;
        Ok(if quote == Some("`") { value.to_owned() } else { value.replace(r"\\", r"\") })
    }

    fn list<T>(&mut self, between: &str, read: impl Fn(&mut Self) -> Result<T, String>) -> Result<Vec<T>, String> {
        let mut list = vec![read(self)?];
        while self.consume(between) {
            list.push(read(self)?);
        }
        Ok(list)
    }

    fn consume(&mut self, sign: &str) -> bool {
        self.0 = self.0.trim_start();
        self.0.strip_prefix(sign).map(|rest| self.0 = rest).is_some()
    }

    fn expected(&self, what: &str) -> String {
        if self.0.is_empty() { format!("expected {what} at the end") } else { format!("expected {what} before {:.40}", self.0) }
    }
}

fn joined(mut rules: Vec<Rule>, join: fn(Vec<Rule>) -> Rule) -> Rule {
    if rules.len() == 1 { rules.remove(0) } else { join(rules) }
}

/// Builds the rule for one matcher. In Traefik 2, a matcher with several values matches any of
/// them.
fn matcher(name: &str, values: &[String]) -> Result<Rule, String> {
    use Matcher::{Header, Host, Method, Path, Query};
    let any = |rule: fn(&str) -> Rule| joined(values.iter().map(|value| rule(value)).collect(), Rule::Any);
    let pair = |pair: &String| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        Rule::Equals(Query(key.into()), value.into())
    };
    Ok(match (name.to_ascii_lowercase().as_str(), values) {
        ("host" | "hostheader", _) => any(|host| Rule::Equals(Host, host.trim_end_matches('.').to_ascii_lowercase())),
        ("hostregexp", _) => {
            any(|host| Rule::Regex(Host, template_to_regex(host, "[^.]+").map_or(host.into(), |like| format!("(?i){like}$"))))
        }
        ("path", _) => {
            any(|path| template_to_regex(path, "[^/]+").map_or(Rule::Equals(Path, path.into()), |like| Rule::Regex(Path, like + "$")))
        }
        ("pathprefix", _) => {
            any(|path| template_to_regex(path, "[^/]+").map_or(Rule::PathPrefix(path.into()), |like| Rule::Regex(Path, like)))
        }
        ("pathregexp", _) => any(|path| Rule::Regex(Path, path.into())),
        ("method", _) => any(|method| Rule::Equals(Method, method.to_ascii_uppercase())),
        ("clientip", _) => Rule::ClientIp(parse_addresses(values)?),
        ("header" | "headers", [name, value]) => Rule::Equals(Header(name.to_ascii_lowercase()), value.clone()),
        ("headerregexp" | "headersregexp", [name, value]) => Rule::Regex(Header(name.to_ascii_lowercase()), value.clone()),
        ("query", [key, value]) if !key.contains('=') => Rule::Equals(Query(key.clone()), value.clone()),
        ("query", _) => joined(values.iter().map(pair).collect(), Rule::All),
        ("queryregexp", [key, value]) => Rule::Regex(Query(key.clone()), value.clone()),
        _ => {
            return Err(format!(
                "unknown matcher {name:.40}: use Host, HostRegexp, Path, PathPrefix, PathRegexp, Method or \
                 ClientIP; or, with a name and a value, Header, HeaderRegexp, Query or QueryRegexp"
            ));
        }
    })
}

/// Converts a Traefik 2 template such as `{name}.example.com` or `/{id:[0-9]+}` to a regular
/// expression. Returns `None` if the text has no placeholder.
fn template_to_regex(text: &str, unsaid: &str) -> Option<String> {
    let has_name = text.split('{').skip(1).any(|rest| rest.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_'));
    let (mut pattern, mut part, mut depth) = (String::from("^"), String::new(), 0_usize);
    for character in text.chars() {
        match (character, depth) {
            ('{', 0) => part.clear(),
            ('}', 1) => pattern.extend(["(?:", part.split_once(':').map_or(unsaid, |(_, own)| own), ")"]),
            (_, 0) if r"\.+*?()|[]}^$".contains(character) => pattern.extend(['\\', character]),
            (_, 0) => pattern.push(character),
            _ => part.push(character),
        }
        depth = (depth + usize::from(character == '{')).saturating_sub(usize::from(character == '}'));
    }
    has_name.then_some(pattern)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn rule(text: &str) -> Rule {
        text.parse().unwrap()
    }

    #[test]
    fn old_and_new_rule_syntax_parse_to_the_same_rule() {
        for (old, new) in [
            ("HOSTHEADER(`A.`, \"b\")", "Host(`a`) || Host(`b`)"),
            ("Headers(`A`,`b`)", "Header(`a`, `b`)"),
            ("Query(`a=b`, `c=d`)", "Query(`a`, `b`) && Query(`c`, `d`)"),
            ("HostRegexp(`{sub:[a-z]{2}}.{any}.com`)", r"HostRegexp(`(?i)^(?:[a-z]{2})\.(?:[^.]+)\.com$`)"),
            ("PathPrefix(`/a/{id:[0-9]+}`)", "PathRegexp(`^/a/(?:[0-9]+)`)"),
            ("Host(`a`) || Host(`b`) && !Path(`/`)", "Host(`a`) || (Host(`b`) && (!(Path(`/`))))"),
        ] {
            assert_eq!(rule(old), rule(new), "{old}");
        }
    }

    #[test]
    fn hosts_are_extracted_from_a_rule() {
        assert_eq!(rule("Path(`/`) && Host(`a`, `b`)").hosts(), Some(["a", "b"].into()));
        let open = rule("Host(`a`) || !Host(`b`)");
        assert_eq!((open.hosts(), open.named_hosts()), (None, ["a"].into()));
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for wrong in ["", "Host:a", "Host('a')", "Host(`a`", "Host(`a`) Path(`/`)", "HostSNI(`a`)", "Header(`a`)", &"(".repeat(100_000)] {
            assert!(wrong.parse::<Rule>().is_err(), "{wrong:.40}");
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in r#"(Host|Path|[(){}`",!ä ]|&&|\|\|){0,20}"#) {
            drop(text.parse::<Rule>());
        }
    }
}
