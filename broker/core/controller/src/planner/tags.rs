//! Moves the state of pipelines to the brokers that are tagged for it. A replica for which no tagged
//! broker is left stays where it is, as a follower.

use super::assignment::preference;
use super::layout::Layout;
use super::shares::Shares;
use super::volume::URGENT_HEADROOM;

/// The number of replicas on brokers that lack the tag. The preferred leader counts twice.
pub(super) fn tag_term(layout: &Layout, index: usize, replicas: &[usize]) -> usize {
    replicas.iter().chain(replicas.first()).filter(|&&broker| layout.lacks_tag(index, broker)).count()
}

pub(super) fn improve(layout: &mut Layout, shares: &Shares) {
    for index in (0..layout.partitions.len()).rev() {
        if !(layout.partitions[index].needs_tag && layout.partitions[index].is_movable) {
            continue;
        }
        while let Some((source, target)) = next_move(layout, shares, index) {
            layout.relocate(index, source, target);
        }
        let mut replicas = layout.partitions[index].replicas.clone();
        if let Some(position @ 1..) = replicas.iter().position(|&broker| !layout.lacks_tag(index, broker)) {
            replicas[..=position].rotate_right(1);
            layout.assign(index, replicas);
        }
    }
}

fn next_move(layout: &Layout, shares: &Shares, index: usize) -> Option<(usize, usize)> {
    let partition = &layout.partitions[index];
    let source = partition.replicas.iter().copied().find(|&broker| layout.lacks_tag(index, broker))?;
    let others: Vec<usize> = partition.replicas.iter().copied().filter(|&broker| broker != source).collect();
    let can_take = |&target: &usize| {
        layout.brokers[target].has_sql_tag
            && layout.brokers[target].is_target()
            && !others.contains(&target)
            && partition.bytes as f64 <= layout.space(source, target, URGENT_HEADROOM)
    };
    let rank = |&target: &usize| {
        (layout.count_in_rack(&others, layout.brokers[target].rack), preference(layout, shares, index, target, 1))
    };
    Some((source, shares.members.iter().copied().filter(can_take).min_by_key(rank)?))
}
