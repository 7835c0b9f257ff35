//! Warnings for a cluster that tolerates fewer manager failures than it should.

/// Returns the warning for `present` reachable managers out of `total`, if any. A cluster with a
/// single manager gets no warning, because that is assumed to be deliberate.
pub(crate) fn warning(total: usize, present: usize) -> Option<String> {
    let needed = total / 2 + 1;
    let promote = "add a manager with `cluster node promote NODE`";
    if total < 2 {
        return None;
    }
    if present < needed {
        let lost = "if the other managers are permanently lost, run `cluster recover` on the manager that was online most recently";
        return Some(format!("{present} of {total} managers are reachable and a quorum needs {needed}: no changes can be made; {lost}"));
    }
    if present == needed && present < total {
        return Some(format!(
            "{present} of {total} managers are reachable: one more failure would \
             lose the quorum. Bring the others back, or {promote}"
        ));
    }
    match total {
        2 => Some(format!("2 managers are less reliable than 1, because the quorum is lost if either fails: {promote}")),
        even if even % 2 == 0 => Some(format!("{even} managers tolerate no more failures than {}: {promote}", even - 1)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_about_even_manager_counts_and_a_quorum_that_is_at_risk_or_lost() {
        let says = |total, present| warning(total, present).unwrap_or_default();
        for (total, present) in [(1, 1), (3, 3), (5, 5), (5, 4)] {
            assert_eq!(warning(total, present), None, "{total} {present}");
        }
        assert!(says(2, 2).starts_with("2 managers are less reliable than 1"));
        assert!(says(4, 4).starts_with("4 managers tolerate no more failures than 3"));
        for (total, present) in [(3, 2), (4, 3), (5, 3)] {
            assert!(says(total, present).contains("one more failure would lose the quorum"), "{total} {present}");
        }
        for (total, present) in [(2, 1), (3, 1), (5, 2)] {
            assert!(says(total, present).contains("cluster recover"), "{total} {present}");
        }
    }
}
