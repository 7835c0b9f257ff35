//! The keys by which somebody leaves a terminal. The `docker` command looks for them itself; other clients leave it to the daemon.

use super::Fault;

/// Ctrl-P, Ctrl-Q.
const USUAL: &str = "ctrl-p,ctrl-q";
/// Most keys of a sequence.
const MOST: usize = 16;

/// A sequence, and how much of it has just been typed.
#[derive(Debug, Clone)]
pub(crate) struct DetachKeys {
    keys: Vec<u8>,
    typed: usize,
}

impl DetachKeys {
    /// Reads `ctrl-x,q`; nothing is the usual ones.
    pub(crate) fn read(text: &str) -> Result<Self, Fault> {
        let key = |word: &str| match (word.as_bytes(), word.strip_prefix("ctrl-").map(str::as_bytes)) {
            ([key], _) => Some(*key),
            (_, Some([key @ (b'a'..=b'z' | b'@' | b'['..=b'_')])) => Some(key & 0x1f),
            _ => (word == "DEL").then_some(0x7f),
        };
        let keys: Option<Vec<u8>> = if text.is_empty() { USUAL } else { text }.split(',').map(key).collect();
        let keys =
            keys.filter(|keys| keys.len() <= MOST).ok_or_else(|| Fault::bad(format!("Invalid detach keys ({text:.64}) provided")))?;
        Ok(Self { keys, typed: 0 })
    }

    /// What of some input goes on, and whether the sequence is whole with it. What may be its beginning is held back.
    pub(super) fn pass(&mut self, input: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(input.len());
        for byte in input {
            if self.keys.get(self.typed) == Some(byte) {
                self.typed += 1;
            } else {
                // The key that breaks a sequence begins none. The command counts so, and would wait for ever if we left before it.
                passed.extend(self.keys[..std::mem::take(&mut self.typed)].iter().chain([byte]));
            }
            if self.typed == self.keys.len() {
                return (passed, true);
            }
        }
        (passed, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_is_found_across_pieces_and_a_part_of_it_goes_on() {
        let mut keys = DetachKeys::read("").unwrap();
        assert_eq!(
            [keys.pass(b"a\x10"), keys.pass(b"\x10\x11"), keys.pass(b"\x10"), keys.pass(b"\x11c")],
            [(b"a".to_vec(), false), (b"\x10\x10\x11".to_vec(), false), (Vec::new(), false), (Vec::new(), true)]
        );
        assert_eq!(DetachKeys::read("ctrl-@,q").unwrap().keys, b"\0q");
        assert!(["ctrl-1", "ab", "a,,b"].iter().all(|text| DetachKeys::read(text).is_err()));
    }
}
