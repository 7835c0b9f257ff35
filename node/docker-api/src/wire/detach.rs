//! Detects the key sequence that detaches a client from a terminal. The Docker CLI detects it
//! itself, but other clients rely on the daemon.

use super::ApiError;

/// Ctrl-P, Ctrl-Q.
const DEFAULT_KEYS: &str = "ctrl-p,ctrl-q";
/// The maximum length of a sequence.
const MAX_KEYS: usize = 16;

/// A detach sequence and the number of its keys that have been matched so far.
#[derive(Debug, Clone)]
pub(crate) struct DetachKeys {
    keys: Vec<u8>,
    typed: usize,
}

impl DetachKeys {
    /// Parses a sequence such as `ctrl-x,q`. An empty string selects the default.
    pub(crate) fn parse(text: &str) -> Result<Self, ApiError> {
        let key = |word: &str| match (word.as_bytes(), word.strip_prefix("ctrl-").map(str::as_bytes)) {
            ([key], _) => Some(*key),
            (_, Some([key @ (b'a'..=b'z' | b'@' | b'['..=b'_')])) => Some(key & 0x1f),
            _ => (word == "DEL").then_some(0x7f),
        };
        let keys: Option<Vec<u8>> = if text.is_empty() { DEFAULT_KEYS } else { text }.split(',').map(key).collect();
        let keys = keys
            .filter(|keys| keys.len() <= MAX_KEYS)
            .ok_or_else(|| ApiError::bad_request(format!("Invalid detach keys ({text:.64}) provided")))?;
        Ok(Self { keys, typed: 0 })
    }

    /// Returns the input to forward, and whether the sequence is complete. A partial match is held
    /// back.
    pub(super) fn scan(&mut self, input: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(input.len());
        for byte in input {
            if self.keys.get(self.typed) == Some(byte) {
                self.typed += 1;
            } else {
                // A key that breaks a partial match is forwarded, and does not start a new match.
                // The Docker CLI matches keys in the same way, and it would hang if the daemon
                // detached on a sequence that the CLI had not recognized.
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
    fn detach_keys_are_detected_across_chunks_and_partial_matches_are_forwarded() {
        let mut keys = DetachKeys::parse("").unwrap();
        assert_eq!(
            [keys.scan(b"a\x10"), keys.scan(b"\x10\x11"), keys.scan(b"\x10"), keys.scan(b"\x11c")],
            [(b"a".to_vec(), false), (b"\x10\x10\x11".to_vec(), false), (Vec::new(), false), (Vec::new(), true)]
        );
        assert_eq!(DetachKeys::parse("ctrl-@,q").unwrap().keys, b"\0q");
        assert!(["ctrl-1", "ab", "a,,b"].iter().all(|text| DetachKeys::parse(text).is_err()));
    }
}
