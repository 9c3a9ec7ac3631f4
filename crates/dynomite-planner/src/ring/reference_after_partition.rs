//! Chooses the replica that the others copy after a partition, also if no replica has all writes.

/// The replica that the others copy; `None` for an empty list. In order of preference it lacks
/// nothing, lacks the fewest writes of a majority (these were acknowledged), belongs to the largest
/// group of equal replicas, lacks the fewest writes, or comes first.
pub(super) fn reference(lacks: &[Vec<u64>], of_majority: impl Fn(usize) -> u64) -> Option<usize> {
    let total = |x: usize| lacks[x].iter().fold(0_u64, |a, b| a.saturating_add(*b));
    if let Some(whole) = (0..lacks.len()).find(|x| total(*x) == 0) {
        return Some(whole);
    }
    let equal_to = |x: usize| {
        let others = 0..lacks.len();
        let equal = others.filter(|y| lacks[x][*y] == 0 && lacks[*y][x] == 0);
        equal.count()
    };
    (0..lacks.len()).min_by_key(|x| (of_majority(*x), std::cmp::Reverse(equal_to(*x)), total(*x)))
}
