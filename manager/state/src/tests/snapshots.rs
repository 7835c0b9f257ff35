//! Snapshots that cannot be opened.

use crate::State;

#[test]
fn a_corrupt_or_later_snapshot_is_rejected_with_the_reason() {
    let bytes = State::new().encode();
    let message = |bytes: &[u8]| State::decode(bytes).unwrap_err().to_string();
    assert!(message(&bytes[..3]).contains("truncated"));
    assert!(message(&bytes[..bytes.len() - 1]).contains("checksum"));
    let mut later = bytes.clone();
    later[0] = 200;
    assert!(message(&later).contains("format 200"));
}

#[test]
fn an_entry_of_a_later_format_changes_nothing() {
    let mut state = State::new();
    assert!(state.apply_encoded(1, &[0xc1, 200, 0x80]).unwrap_err().to_string().contains("format 200"));
    assert_eq!(state.encode(), State::new().encode());
}
