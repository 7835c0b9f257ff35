//! What was perhaps meant by a name that does not exist.

/// Below this likeness (Jaro-Winkler) nothing is suggested.
const LIKE: f64 = 0.8;

/// `did you mean "x"?`, when a known name is near.
pub(crate) fn name<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let likeness = |known: &str| strsim::jaro_winkler(&word.to_lowercase(), &known.to_lowercase());
    let all = known.into_iter().map(|known| (likeness(known), known)).filter(|(like, _)| *like >= LIKE);
    all.max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, known)| format!("did you mean \"{known}\"?"))
}
