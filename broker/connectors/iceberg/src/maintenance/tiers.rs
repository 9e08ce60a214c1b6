//! Chooses what to merge, so that few parts remain and each byte is rewritten only a few times.

const PARTS_MIN: usize = 4;

/// The smallest parts, if there are enough whose sum is within `size_max`, and the largest of them is
/// `tiny` or at most two thirds of that sum.
pub(crate) fn select<T>(mut parts: Vec<(u64, T)>, tiny: u64, size_max: u64) -> Vec<T> {
    parts.sort_by_key(|it| it.0);
    let (mut sum, mut count) = (0_u64, 0);
    for (index, &(size, _)) in parts.iter().enumerate() {
        if sum.saturating_add(size) > size_max {
            break;
        }
        if index + 1 >= PARTS_MIN && size <= (2 * sum).max(tiny) {
            count = index + 1;
        }
        sum += size;
    }
    parts.into_iter().take(count).map(|it| it.1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_small_parts_leave_few_and_are_rewritten_rarely() {
        let (mut parts, mut rewritten) = (Vec::new(), 0);
        for _ in 0..10_000 {
            parts.push(10);
            let merged = select(parts.iter().copied().zip(0..).collect(), 50, 1 << 30);
            let sum: u64 = merged.iter().map(|&index| std::mem::take(&mut parts[index])).sum();
            parts.push(sum);
            parts.retain(|size| *size > 0);
            rewritten += sum;
            assert!(parts.len() <= 12, "{parts:?}");
        }
        assert!(rewritten <= 12 * 100_000, "{rewritten}");
    }
}
