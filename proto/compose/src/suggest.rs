//! "Did you mean" suggestions for names that do not exist.

/// The minimum Jaro-Winkler similarity of a suggestion.
const MIN_SIMILARITY: f64 = 0.8;
/// The length of the longest name that is compared. A comparison takes quadratic time.
const MAX_COMPARED_BYTES: usize = 128;

/// Returns `did you mean "x"?` if a known name is similar to `word`.
pub(crate) fn did_you_mean<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let likeness = |known: &str| strsim::jaro_winkler(&word.to_lowercase(), &known.to_lowercase());
    let comparable = known.into_iter().filter(|known| word.len().max(known.len()) <= MAX_COMPARED_BYTES);
    let all = comparable.map(|known| (likeness(known), known)).filter(|(like, _)| *like >= MIN_SIMILARITY);
    all.max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, known)| format!("did you mean \"{known}\"?"))
}
