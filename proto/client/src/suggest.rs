//! "Did you mean" suggestions for names that do not exist.

use crate::failure::Failure;

/// The minimum Jaro-Winkler similarity of a suggestion. It is high enough that `ps` is not
/// suggested for `ls`.
pub const MIN_SIMILARITY: f64 = 0.8;

/// Returns the similarity of two words, from 0 to 1. A swap of adjacent letters (`wbe`) scores high
/// even in short words, where Jaro-Winkler alone rates it low.
pub fn similarity(word: &str, known: &str) -> f64 {
    let letters = |word: &str| {
        let mut letters: Vec<char> = word.chars().collect();
        letters.sort_unstable();
        letters
    };
    let swapped = word.chars().count() > 2 && letters(word) == letters(known) && strsim::osa_distance(word, known) == 1;
    strsim::jaro_winkler(word, known).max(if swapped { 0.9 } else { 0.0 })
}

/// Returns up to three known words that are similar to `word`, best first.
pub fn similar_names<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let mut found: Vec<(f64, &str)> =
        known.into_iter().map(|known| (similarity(word, known), known)).filter(|(like, _)| *like >= MIN_SIMILARITY).collect();
    found.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
    found.into_iter().map(|(_, known)| known).take(3).collect()
}

/// Replaces the fixes of `failure` with the names similar to `reference`, or with `otherwise` if
/// there are none.
pub fn with_suggestions(failure: Failure, reference: &str, names: Vec<String>, otherwise: &str) -> Failure {
    let mut close = prefixed_names(reference, &names);
    if close.is_empty() {
        close = similar_names(reference, names.iter().map(String::as_str)).into_iter().map(str::to_owned).collect();
    }
    let mut failure = failure;
    failure.fixes.clear();
    if close.is_empty() {
        return failure.fix(otherwise);
    }
    let quoted = close.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" or ");
    failure.fix(format!("did you mean {quoted}?"))
}

/// Returns up to three names that are `reference` with a stack's prefix, such as `shop-db` for `db`
/// and `shop-db.2` for `db.2`.
fn prefixed_names(reference: &str, names: &[String]) -> Vec<String> {
    let is_slot = |(_, slot): &(&str, &str)| slot.parse::<u64>().is_ok();
    let key = reference.rsplit_once('.').filter(is_slot).map_or(reference, |(key, _)| key);
    let plain = |text: &str| text.to_lowercase().replace(['_', '.'], "-");
    let suffix = format!("-{}", plain(key));
    let mut found: Vec<&String> = names.iter().filter(|name| plain(name).ends_with(&suffix)).collect();
    found.sort_by_key(|name| (name.len(), *name));
    found.into_iter().take(3).map(|name| format!("{name}{}", &reference[key.len()..])).collect()
}

#[cfg(test)]
mod tests {
    use super::similar_names;

    #[test]
    fn names_are_suggested_when_they_are_close() {
        assert_eq!(similar_names("wbe", ["web", "api", "web2"]), ["web", "web2"]);
        assert!(similar_names("ls", ["ps"]).is_empty());
    }
}
