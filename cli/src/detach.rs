//! Detach keys: a key sequence that disconnects from a process and leaves it running. All other
//! input is forwarded to the process.

use std::str::FromStr;

/// A key sequence in Docker's syntax, such as `ctrl-p,ctrl-q`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DetachKeys(Vec<u8>);

impl FromStr for DetachKeys {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let key = |word: &str| match word.strip_prefix("ctrl-").unwrap_or(word).as_bytes() {
            [key] if word.len() == 1 => Some(*key),
            [key @ (b'a'..=b'z' | b'@' | b'['..=b'_')] => Some(key & 0x1f),
            _ => None,
        };
        let keys: Option<Vec<u8>> = text.split(',').map(key).collect();
        keys.map(Self).ok_or_else(|| format!("invalid key sequence `{text}`: use a value such as ctrl-p,ctrl-q or ctrl-]"))
    }
}

/// Scans input for the detach sequence.
pub(crate) struct DetachScanner {
    keys: DetachKeys,
    /// Input that matches a prefix of the sequence. It is held back until further keys either
    /// complete the sequence or break the match.
    held: Vec<u8>,
}

impl DetachScanner {
    pub(crate) fn new(keys: DetachKeys) -> Self {
        Self { keys, held: Vec::new() }
    }

    /// Returns the input to forward, and whether the sequence is complete. Input after the sequence
    /// is discarded.
    pub(crate) fn feed(&mut self, typed: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(typed.len());
        for byte in typed {
            self.held.push(*byte);
            while !self.keys.0.starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
            if self.held == self.keys.0 {
                return (passed, true);
            }
        }
        (passed, false)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn detach_keys_use_docker_syntax() {
        let keys = |text: &str| text.parse::<DetachKeys>().map(|keys| keys.0);
        assert_eq!(keys("ctrl-p,ctrl-q"), Ok(vec![16, 17]));
        assert_eq!(keys("ctrl-],a,ctrl-@"), Ok(vec![29, b'a', 0]));
        for wrong in ["", "ctrl-", "ctrl-P", "ab", "ctrl-p,", "alt-x"] {
            assert!(keys(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        /// However the input is chunked, the first occurrence of the sequence ends it, and
        /// everything before that is forwarded.
        #[test]
        fn the_detach_sequence_is_detected_at_any_offset_and_across_chunks(typed in "[ab]{0,12}", keys in "[ab]{1,3}", cut in 1_usize..5) {
            let (mut watch, mut passed, mut found) = (DetachScanner::new(DetachKeys(keys.clone().into_bytes())), Vec::new(), false);
            for piece in typed.as_bytes().chunks(cut) {
                let (more, all) = watch.feed(piece);
                passed.extend(more);
                found = all;
                if all {
                    break;
                }
            }
            match typed.find(&keys) {
                Some(at) => prop_assert!(found && passed == typed.as_bytes()[..at]),
                None => prop_assert!(!found && [passed, watch.held].concat() == typed.as_bytes()),
            }
        }
    }
}
