//! Splits an instruction into words. Quotes and escapes are preserved, because variables are later
//! expanded word by word.

/// Splits `text` at whitespace that is neither quoted nor escaped.
pub(crate) fn split(text: &str, escape: char) -> Vec<&str> {
    let (mut words, mut begin, mut quote) = (Vec::new(), None, None);
    let mut characters = text.char_indices();
    while let Some((place, character)) = characters.next() {
        if quote.is_none() && character.is_whitespace() {
            words.extend(begin.take().map(|begin| &text[begin..place]));
            continue;
        }
        begin.get_or_insert(place);
        match quote {
            Some(open) if open == character => quote = None,
            None if character == '"' || character == '\'' => quote = Some(character),
            // Escapes have no effect inside single quotes.
            Some('\'') => {}
            Some(_) | None if character == escape => drop(characters.next()),
            Some(_) | None => {}
        }
    }
    words.extend(begin.map(|begin| &text[begin..]));
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_at_unquoted_whitespace() {
        assert_eq!(split(r#" a="x y"  b=x\ y c='a\' d "#, '\\'), [r#"a="x y""#, r"b=x\ y", r"c='a\'", "d"]);
    }
}
