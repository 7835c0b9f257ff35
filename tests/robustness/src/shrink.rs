//! Shortens a sequence that fails.

/// Removes ever smaller parts of `steps` as long as `fails` holds, which is called at most `budget` times.
pub(crate) fn shrink<T: Clone>(mut steps: Vec<T>, mut budget: usize, mut fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut size = steps.len();
    while size > 1 {
        size = size.min(steps.len()).div_ceil(2);
        let mut start = 0;
        while start < steps.len() && budget > 0 {
            let candidate = [&steps[..start], &steps[steps.len().min(start + size)..]].concat();
            budget -= 1;
            if fails(&candidate) {
                steps = candidate;
            } else {
                start += size;
            }
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_cause_the_failure_remain() {
        assert_eq!(shrink((1..=30).collect(), 100, |steps| steps.contains(&4) && steps.contains(&23)), [4, 23]);
    }

    #[test]
    fn the_budget_limits_the_runs() {
        let mut runs = 0;
        let remaining = shrink((1..=30).collect(), 3, |_| {
            runs += 1;
            false
        });
        assert_eq!((runs, remaining.len()), (3, 30));
    }
}
