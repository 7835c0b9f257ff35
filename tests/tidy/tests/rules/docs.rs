//! Checks the documentation against the source: links, cited files and types, and error codes.

use std::collections::BTreeSet;
use std::fs;

use cluster_tidy::{Source, files, root, sources};

/// Returns the lines of a Markdown text that are outside fenced code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.split("```").step_by(2).flat_map(str::lines)
}

/// Returns the anchor that GitHub generates for a heading line.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    Some(title.chars().filter(|character| character.is_alphanumeric() || "-_".contains(*character)).collect())
}

/// Returns the relative links of a document whose file or heading does not exist.
fn broken_links(document: &Source) -> Vec<String> {
    let own = root().join(&document.path);
    let resolves = |link: &str| {
        let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
        let target = if file.is_empty() { own.clone() } else { own.with_file_name(file) };
        let has_heading = |text: String| prose(&text).filter_map(anchor).any(|anchor| anchor == fragment);
        if fragment.is_empty() { target.exists() } else { fs::read_to_string(target).is_ok_and(has_heading) }
    };
    let links = prose(&document.text).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split([')', ' ']).next());
    links.filter(|link| !link.contains(':') && !resolves(link)).map(|link| format!("{}: {link}", document.path)).collect()
}

#[test]
fn relative_links_resolve() {
    let broken: Vec<String> = files(&["md"]).iter().flat_map(broken_links).collect();
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn a_link_to_a_missing_file_or_heading_is_reported() {
    let text = "[a](docs) [b](absent) [c](#cluster) [d](#absent) [e](https://example.com)".to_owned();
    assert_eq!(broken_links(&Source { path: "README.md".to_owned(), text }), ["README.md: absent", "README.md: #absent"]);
}

fn is_error_code(word: &&str) -> bool {
    word.len() == 5 && word.strip_prefix('E').is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()))
}

#[test]
fn the_documented_error_codes_are_those_in_the_source() {
    let sources = sources();
    let code = sources.iter().filter(|source| !source.is_test()).map(Source::code);
    let used: BTreeSet<&str> = code.flat_map(|code| code.split('"')).filter(is_error_code).collect();
    let page = fs::read_to_string(root().join("docs/troubleshooting.md")).unwrap();
    let first_cells = page.lines().filter_map(|line| line.strip_prefix("| ")?.split('|').next());
    let documented: BTreeSet<&str> =
        first_cells.filter_map(|cell| cell.trim().strip_prefix('`')?.strip_suffix('`')).filter(is_error_code).collect();
    assert!(!used.is_empty(), "no error codes were found in the source");
    let (undocumented, unused) = (&used - &documented, &documented - &used);
    assert!(used == documented, "docs/troubleshooting.md has no row for {undocumented:?}, and has rows for the unused codes {unused:?}");
}

/// A document's path is relative to the root or to the file that cites it.
#[test]
fn cited_documents_exist() {
    let mut missing = Vec::new();
    for source in files(&["rs", "proto", "toml", "md"]) {
        let words = source.text.split(|character: char| !character.is_alphanumeric() && !"-_./".contains(character));
        for name in words.filter(|word| word.len() > 3 && word.ends_with(".md")) {
            let sibling = root().join(&source.path).with_file_name(name);
            if !root().join(name.trim_start_matches(['.', '/'])).exists() && !sibling.exists() {
                missing.push(format!("{}: {name}", source.path));
            }
        }
    }
    assert!(missing.is_empty(), "these cited documents do not exist:\n{}", missing.join("\n"));
}

#[test]
fn source_files_and_types_named_in_documents_exist() {
    let (sources, mut missing) = (sources(), Vec::new());
    for document in files(&["md"]) {
        for name in document.text.split('`').skip(1).step_by(2) {
            let is_path = name.contains('/') && name.ends_with(".rs");
            let is_type = document.path == "ARCHITECTURE.md"
                && name.chars().next().is_some_and(char::is_uppercase)
                && name.chars().all(char::is_alphanumeric)
                && name.chars().any(char::is_lowercase);
            if (is_path && !root().join(name).exists()) || (is_type && !sources.iter().any(|source| declares(&source.text, name))) {
                missing.push(format!("{}: {name}", document.path));
            }
        }
    }
    assert!(missing.is_empty(), "these files and types do not exist:\n{}", missing.join("\n"));
}

/// Returns whether `text` declares a type, trait, module or enum variant with this name.
fn declares(text: &str, name: &str) -> bool {
    ["struct", "enum", "trait", "type", "mod"].iter().any(|kind| text.contains(&format!("{kind} {name}")))
        || text.lines().any(|line| line.trim_start().strip_prefix(name).is_some_and(|rest| rest.starts_with([',', '(', ' '])))
}
