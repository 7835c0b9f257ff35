//! Shell glob patterns: `*` matches any string, `?` any character, and `[a-c]` any character in the
//! class.

/// Returns true if `pattern` matches the whole of `text`.
#[must_use]
pub fn glob_matches(pattern: &str, text: &str) -> bool {
    matches(&pattern.chars().collect::<Vec<_>>(), &text.chars().collect::<Vec<_>>())
}

pub(crate) fn matches(pattern: &[char], text: &[char]) -> bool {
    let (mut at, mut place, mut star) = (0, 0, None);
    while place < text.len() {
        if pattern.get(at) == Some(&'*') {
            star = Some((at, place));
            at += 1;
        } else if let Some(length) = match_one(&pattern[at..], text[place]) {
            (at, place) = (at + length, place + 1);
        } else if let Some((begin, taken)) = star {
            // Backtrack, and let the last `*` match one more character.
            star = Some((begin, taken + 1));
            (at, place) = (begin + 1, taken + 1);
        } else {
            return false;
        }
    }
    pattern[at..].iter().all(|left| *left == '*')
}

/// Returns the length of the pattern's first element if that element matches `character`.
fn match_one(pattern: &[char], character: char) -> Option<usize> {
    match pattern {
        ['?', ..] => Some(1),
        ['\\', escaped, ..] => (*escaped == character).then_some(2),
        ['[', class @ ..] if class.contains(&']') => {
            let end = class.iter().skip(1).position(|inside| *inside == ']')? + 1;
            let (is_not, class) = if class[0] == '^' { (true, &class[1..end]) } else { (false, &class[..end]) };
            let is_in =
                class.windows(3).any(|part| part[1] == '-' && (part[0]..=part[2]).contains(&character)) || class.contains(&character);
            (is_in != is_not).then_some(end + 2)
        }
        [wanted, ..] => (*wanted == character).then_some(1),
        [] => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_and_classes_match() {
        assert!(
            glob_matches("*", "")
                && glob_matches("a*c?e", "abbcde")
                && glob_matches("*_*", "foo_bar")
                && glob_matches("", "")
                && glob_matches("[an]", "n")
                && glob_matches("[^a-c]?", "dx")
        );
        assert!(
            !glob_matches("a*c", "abcd")
                && !glob_matches("?", "")
                && !glob_matches("a", "b")
                && !glob_matches("[an]", "b")
                && !glob_matches("[a-c]", "d")
        );
    }
}
