//! Rules as Traefik's versions 2 and 3 write them: ``Host(`a`) && !PathPrefix(`/b`)``. Read here; whether their patterns are any is judged by
//! `decide::validate`.

use std::collections::BTreeSet;
use std::str::FromStr;

use ipnet::IpNet;

use super::addresses;

/// Parentheses and negations within each other.
const DEPTH: usize = 16;

/// What a request must be like. `P` is a pattern: its text, or what a router has made of that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rule<P = String> {
    /// Each of these.
    All(Vec<Self>),
    /// One of these.
    Any(Vec<Self>),
    /// Not this.
    Not(Box<Self>),
    /// A part of it is this text.
    Is(Matcher, String),
    /// A part of it has this pattern.
    Like(Matcher, P),
    /// Its path begins with this text, also in the middle of a segment.
    PathPrefix(String),
    /// Its client has one of these addresses.
    Client(Vec<IpNet>),
}

/// A part of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Matcher {
    /// Its host, in small letters.
    Host,
    /// Its path.
    Path,
    /// Its method.
    Method,
    /// A header.
    Header(String),
    /// A parameter of its query.
    Query(String),
}

impl Rule {
    /// The only hosts that it takes; none when it may take any.
    #[must_use]
    pub fn hosts(&self) -> Option<BTreeSet<&str>> {
        match self {
            Self::Is(Matcher::Host, host) => Some([host.as_str()].into()),
            Self::All(rules) => rules.iter().find_map(Self::hosts),
            Self::Any(rules) => rules.iter().try_fold(BTreeSet::new(), |all, rule| Some(&all | &rule.hosts()?)),
            _ => None,
        }
    }

    /// The hosts that it names, whatever else it takes.
    #[must_use]
    pub fn named_hosts(&self) -> BTreeSet<&str> {
        match self {
            Self::All(rules) | Self::Any(rules) => rules.iter().flat_map(Self::named_hosts).collect(),
            other => other.hosts().unwrap_or_default(),
        }
    }

    /// Whether it asks for nothing but one of its hosts.
    #[must_use]
    pub fn is_only_hosts(&self) -> bool {
        matches!(self, Self::Is(Matcher::Host, _)) || matches!(self, Self::Any(rules) if rules.iter().all(Self::is_only_hosts))
    }

    /// The same with patterns that can be used.
    ///
    /// # Errors
    /// Those of `pattern`.
    pub fn compile<P, E>(self, pattern: &impl Fn(&str) -> Result<P, E>) -> Result<Rule<P>, E> {
        let each = |rules: Vec<Self>| rules.into_iter().map(|rule| rule.compile(pattern)).collect::<Result<_, E>>();
        Ok(match self {
            Self::All(rules) => Rule::All(each(rules)?),
            Self::Any(rules) => Rule::Any(each(rules)?),
            Self::Not(rule) => Rule::Not(Box::new(rule.compile(pattern)?)),
            Self::Is(part, text) => Rule::Is(part, text),
            Self::Like(part, text) => Rule::Like(part, pattern(&text)?),
            Self::PathPrefix(text) => Rule::PathPrefix(text),
            Self::Client(addresses) => Rule::Client(addresses),
        })
    }
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut reader = Reader(text);
        let rule = reader.any(DEPTH)?;
        if reader.0.trim().is_empty() { Ok(rule) } else { Err(reader.misses("&& or ||")) }
    }
}

/// What is left of the text.
struct Reader<'a>(&'a str);

impl Reader<'_> {
    fn any(&mut self, depth: usize) -> Result<Rule, String> {
        let all = |reader: &mut Self| Ok(joined(reader.list("&&", |reader| reader.one(depth))?, Rule::All));
        Ok(joined(self.list("||", all)?, Rule::Any))
    }

    fn one(&mut self, depth: usize) -> Result<Rule, String> {
        let depth = depth.checked_sub(1).ok_or("it has too many parentheses within each other")?;
        if self.takes("!") {
            return Ok(Rule::Not(Box::new(self.one(depth)?)));
        }
        let (name, rest) = self.0.split_once('(').ok_or_else(|| self.misses("something like Host(`shop.example.com`)"))?;
        self.0 = rest;
        let rule = if name.is_empty() { self.any(depth)? } else { matcher(name.trim(), &self.list(",", Self::value)?)? };
        if self.takes(")") { Ok(rule) } else { Err(self.misses(")")) }
    }

    fn value(&mut self) -> Result<String, String> {
        let quote = ["`", "\""].into_iter().find(|quote| self.takes(quote));
        let (value, rest) = quote.and_then(|quote| self.0.split_once(quote)).ok_or_else(|| self.misses("a value in backticks"))?;
        self.0 = rest;
        Ok(if quote == Some("`") { value.to_owned() } else { value.replace(r"\\", r"\") })
    }

    fn list<T>(&mut self, between: &str, read: impl Fn(&mut Self) -> Result<T, String>) -> Result<Vec<T>, String> {
        let mut list = vec![read(self)?];
        while self.takes(between) {
            list.push(read(self)?);
        }
        Ok(list)
    }

    fn takes(&mut self, sign: &str) -> bool {
        self.0 = self.0.trim_start();
        self.0.strip_prefix(sign).map(|rest| self.0 = rest).is_some()
    }

    fn misses(&self, what: &str) -> String {
        if self.0.is_empty() { format!("{what} is missing at its end") } else { format!("{what} is missing before {:.40}", self.0) }
    }
}

fn joined(mut rules: Vec<Rule>, join: fn(Vec<Rule>) -> Rule) -> Rule {
    if rules.len() == 1 { rules.remove(0) } else { join(rules) }
}

/// Several values are version 2's way to say "any of them".
fn matcher(name: &str, values: &[String]) -> Result<Rule, String> {
    use Matcher::{Header, Host, Method, Path, Query};
    let any = |rule: fn(&str) -> Rule| joined(values.iter().map(|value| rule(value)).collect(), Rule::Any);
    let pair = |pair: &String| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        Rule::Is(Query(key.into()), value.into())
    };
    Ok(match (name.to_ascii_lowercase().as_str(), values) {
        ("host" | "hostheader", _) => any(|host| Rule::Is(Host, host.trim_end_matches('.').to_ascii_lowercase())),
        ("hostregexp", _) => any(|host| Rule::Like(Host, template(host, "[^.]+").map_or(host.into(), |like| format!("(?i){like}$")))),
        ("path", _) => any(|path| template(path, "[^/]+").map_or(Rule::Is(Path, path.into()), |like| Rule::Like(Path, like + "$"))),
        ("pathprefix", _) => any(|path| template(path, "[^/]+").map_or(Rule::PathPrefix(path.into()), |like| Rule::Like(Path, like))),
        ("pathregexp", _) => any(|path| Rule::Like(Path, path.into())),
        ("method", _) => any(|method| Rule::Is(Method, method.to_ascii_uppercase())),
        ("clientip", _) => Rule::Client(addresses(values)?),
        ("header" | "headers", [name, value]) => Rule::Is(Header(name.to_ascii_lowercase()), value.clone()),
        ("headerregexp" | "headersregexp", [name, value]) => Rule::Like(Header(name.to_ascii_lowercase()), value.clone()),
        ("query", [key, value]) if !key.contains('=') => Rule::Is(Query(key.clone()), value.clone()),
        ("query", _) => joined(values.iter().map(pair).collect(), Rule::All),
        ("queryregexp", [key, value]) => Rule::Like(Query(key.clone()), value.clone()),
        _ => {
            return Err(format!(
                "{name:.40} is no matcher: there are Host, HostRegexp, Path, PathPrefix, PathRegexp, Method and ClientIP, and with a name and a value \
                 Header, HeaderRegexp, Query and QueryRegexp"
            ));
        }
    })
}

/// The pattern that version 2 means by `{name}.example.com` or `/{id:[0-9]+}`; none when the text has no such part.
fn template(text: &str, unsaid: &str) -> Option<String> {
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
    fn both_versions_mean_the_same() {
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
    fn a_rule_knows_its_hosts() {
        assert_eq!(rule("Path(`/`) && Host(`a`, `b`)").hosts(), Some(["a", "b"].into()));
        let open = rule("Host(`a`) || !Host(`b`)");
        assert_eq!((open.hosts(), open.named_hosts()), (None, ["a"].into()));
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for wrong in ["", "Host:a", "Host('a')", "Host(`a`", "Host(`a`) Path(`/`)", "HostSNI(`a`)", "Header(`a`)", &"(".repeat(100_000)] {
            assert!(wrong.parse::<Rule>().is_err(), "{wrong:.40}");
        }
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in r#"(Host|Path|[(){}`",!ä ]|&&|\|\|){0,20}"#) {
            drop(text.parse::<Rule>());
        }
    }
}
