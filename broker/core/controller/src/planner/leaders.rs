//! The search for better preferred leaders. It only reorders replicas, and copies nothing.

use super::layout::Layout;
use super::potential::{Band, leader_bands, leader_change};
use super::shares::Shares;

/// Bounds the time of one plan. The next plan continues where it stopped.
const SWEEPS_MAX: usize = 32;

pub(super) fn improve(layout: &mut Layout, shares: &Shares) {
    let bands: Vec<_> = (0..layout.topics.len()).map(|topic| leader_bands(layout, shares, topic)).collect();
    // Partitions that move anyway come first: a new order costs them no further move.
    for index in layout.changed() {
        reorder(layout, shares, &bands, index, true);
    }
    for sweep in 0..SWEEPS_MAX {
        let changes = layout.changes.len();
        for index in 0..layout.partitions.len() {
            reorder(layout, shares, &bands, index, sweep == 0);
        }
        if sweep > 0 && layout.changes.len() == changes {
            break;
        }
    }
}

/// Gives a partition the preferred leader that lowers the potential most. If `is_direct`, that
/// must be a broker below its share, which will not have to pass a leadership on.
fn reorder(layout: &mut Layout, shares: &Shares, bands: &[[Band; 2]], index: usize, is_direct: bool) {
    let partition = &layout.partitions[index];
    if !partition.is_movable {
        return;
    }
    let (mut best_change, mut best_position) = ((0, 0), 0);
    for position in 1..partition.replicas.len() {
        let candidate = partition.replicas[position];
        let change = leader_change(layout, bands[partition.topic], partition.topic, partition.replicas[0], candidate);
        let broker = &layout.brokers[candidate];
        if change < best_change
            && broker.is_target()
            && !layout.loses_tag(index, partition.replicas[0], candidate)
            && !partition.lagging.contains(&candidate)
            && (!is_direct || f64::from(broker.leaders) < shares.leaders)
        {
            (best_change, best_position) = (change, position);
        }
    }
    if best_position > 0 {
        let mut replicas = partition.replicas.clone();
        replicas[..=best_position].rotate_right(1);
        layout.assign(index, replicas);
    }
}
