//! Splits a Dockerfile into logical lines: joins continuation lines, removes comments and attaches
//! heredocs to their instruction.

use crate::encoding;
use crate::error::DockerfileError;
use crate::instruction::INSTRUCTION_NAMES;
use crate::words;

/// The instructions that accept heredocs.
const INSTRUCTIONS_WITH_HEREDOCS: [&str; 3] = ["add", "copy", "run"];

/// The source text of one instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    /// The 1-based line on which the instruction starts.
    pub(crate) number: usize,
    pub(crate) text: String,
    pub(crate) heredocs: Vec<Heredoc>,
}

/// A here-document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heredoc {
    /// The delimiter, which is also the file name.
    pub name: String,
    /// The content, with leading tabs removed for `<<-`.
    pub content: String,
    /// The unmodified lines, including the closing delimiter, for passing to a shell.
    pub raw: String,
    /// Whether variables in the content are expanded.
    pub has_variables: bool,
}

/// Returns the logical lines of a Dockerfile and its escape character.
pub(crate) fn logical_lines(source: &str) -> Result<(Vec<Line>, char), DockerfileError> {
    encoding::check_size(source.len()).map_err(|reason| DockerfileError::new(1, format!("the Dockerfile {reason}")))?;
    let source = encoding::normalize_line_endings(source.strip_prefix('\u{feff}').unwrap_or(source));
    let lines: Vec<&str> = source.split('\n').map(|line| line.trim_end_matches('\r')).collect();
    let escape = escape(&lines)?;
    let mut reader = Reader { lines: &lines, next: 0, escape };
    let mut found = Vec::new();
    while let Some(line) = reader.line()? {
        found.push(line);
    }
    Ok((found, escape))
}

/// Returns the escape character from the `# escape=` parser directive, which is valid only at the
/// top of the file.
fn escape(lines: &[&str]) -> Result<char, DockerfileError> {
    for (place, line) in lines.iter().enumerate() {
        let Some((name, value)) = line.trim_start().strip_prefix('#').and_then(|rest| rest.split_once('=')) else { break };
        match (name.trim().to_ascii_lowercase().as_str(), value.trim()) {
            ("escape", "\\") => return Ok('\\'),
            ("escape", "`") => return Ok('`'),
            ("escape", other) => {
                return Err(DockerfileError::new(place + 1, format!("invalid escape character {other}: expected \\ or `")));
            }
            ("syntax" | "check", _) => {}
            _ => break,
        }
    }
    Ok('\\')
}

struct Reader<'a> {
    lines: &'a [&'a str],
    next: usize,
    escape: char,
}

impl<'a> Reader<'a> {
    fn line(&mut self) -> Result<Option<Line>, DockerfileError> {
        let Some(first) = self.next_content_line()? else { return Ok(None) };
        let number = self.next;
        let mut text = first.trim_start().to_owned();
        while let Some(open) = self.continuation_offset(&text) {
            text.truncate(open);
            match self.next_content_line()? {
                Some(more) => text.push_str(more),
                None => break,
            }
        }
        let heredocs = self.heredocs(&text).map_err(DockerfileError::at(number))?;
        Ok(Some(Line { number, text, heredocs }))
    }

    /// Returns the next line that is neither empty nor a comment. Empty lines and comments are
    /// skipped even in the middle of a multi-line instruction.
    fn next_content_line(&mut self) -> Result<Option<&'a str>, DockerfileError> {
        while let Some(&line) = self.lines.get(self.next) {
            self.next += 1;
            if hides_instruction(line) {
                return Err(DockerfileError::new(self.next, "the file mixes CR and LF line endings: convert all of them to LF"));
            }
            let text = line.trim_start();
            if !text.is_empty() && !text.starts_with('#') {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    /// Returns the offset of the trailing escape character if the instruction continues on the next
    /// line.
    fn continuation_offset(&self, text: &str) -> Option<usize> {
        let open = text.trim_end_matches([' ', '\t']).strip_suffix(self.escape)?;
        (!open.ends_with(self.escape)).then_some(open.len())
    }

    fn heredocs(&mut self, text: &str) -> Result<Vec<Heredoc>, String> {
        let (name, rest) = text.split_once([' ', '\t']).unwrap_or((text, ""));
        let trigger = rest.trim_start().split_once([' ', '\t']).filter(|_| name.eq_ignore_ascii_case("onbuild"));
        let (name, rest) = trigger.unwrap_or((name, rest));
        if !INSTRUCTIONS_WITH_HEREDOCS.contains(&name.to_ascii_lowercase().as_str()) {
            return Ok(Vec::new());
        }
        words::split(rest, self.escape).into_iter().filter_map(marker).map(|marker| self.heredoc(marker)).collect()
    }

    fn heredoc(&mut self, HeredocMarker { name, strips, has_variables }: HeredocMarker) -> Result<Heredoc, String> {
        let (mut content, mut raw) = (String::new(), String::new());
        loop {
            let line = self.lines.get(self.next).ok_or_else(|| format!("unterminated heredoc: end it with {name} on a line of its own"))?;
            self.next += 1;
            raw.push_str(line);
            let line = if strips { line.trim_start_matches('\t') } else { line };
            if line == name {
                return Ok(Heredoc { name, content, raw, has_variables });
            }
            raw.push('\n');
            content.push_str(line);
            content.push('\n');
        }
    }
}

/// Returns true if a bare CR inside a line is followed by what looks like another instruction.
fn hides_instruction(line: &str) -> bool {
    line.trim_start().split('\r').skip(1).filter_map(|part| part.split_once(' ')).any(|(word, _)| INSTRUCTION_NAMES.contains(&word))
}

/// A parsed heredoc marker, such as `<<-"EOF"`.
struct HeredocMarker {
    name: String,
    strips: bool,
    has_variables: bool,
}

fn marker(word: &str) -> Option<HeredocMarker> {
    let rest = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
    let (strips, rest) = rest.strip_prefix('-').map_or((false, rest), |rest| (true, rest));
    let name = rest.replace(['"', '\''], "");
    (!name.is_empty() && !name.contains('<')).then(|| HeredocMarker { strips, has_variables: name == rest, name })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuations_are_joined_and_comments_removed() {
        let (lines, escape) = logical_lines("\u{feff}# escape=`\r\nRUN a ` \r\n# c\r\n\r\n  b\r\nENV A=C:\\\r\n").unwrap();
        let texts: Vec<_> = lines.iter().map(|line| (line.number, line.text.as_str())).collect();
        assert_eq!((texts, escape), (vec![(2, "RUN a   b"), (6, "ENV A=C:\\")], '`'));
    }

    #[test]
    fn heredocs_are_attached_to_their_instruction() {
        let (lines, _) = logical_lines("RUN cat <<-'A' <<B >x\n\ta\n\tA\nb\nB\nENV a=<<C").unwrap();
        let found: Vec<_> = lines[0].heredocs.iter().map(|one| (one.content.as_str(), one.raw.as_str(), one.has_variables)).collect();
        assert_eq!(found, [("a\n", "\ta\n\tA", false), ("b\n", "b\nB", true)]);
        assert_eq!((lines.len(), lines[1].heredocs.len()), (2, 0));
        assert!(logical_lines("COPY <<EOF /x\na").unwrap_err().what.contains("end it with EOF on a line"));
    }
}
