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
    later[1..5].copy_from_slice(&crate::migrate::checksum_of_snapshot(200, &bytes[5..]).to_le_bytes());
    assert!(message(&later).contains("format 200"));
}

#[test]
fn a_damaged_format_number_is_not_taken_for_another_format() {
    let mut bytes = State::new().encode();
    for damaged in (0..=u8::MAX).filter(|byte| *byte != crate::codec::FORMAT_BYTE) {
        bytes[0] = damaged;
        assert!(matches!(State::decode(&bytes), Err(crate::DecodeError::Checksum { .. })), "{damaged}");
    }
}

#[test]
fn an_entry_of_a_later_format_changes_nothing() {
    let mut state = State::new();
    assert!(state.apply_encoded(1, &[0xc1, 200, 0x80]).unwrap_err().to_string().contains("format 200"));
    assert_eq!(state.encode(), State::new().encode());
}
