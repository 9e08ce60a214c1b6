//! What an operator does to a cluster, drawn at random. The simulation and the tests of real processes share this
//! generator. Each chooses the broker and the partition itself, and skips an action that would take the data from a
//! majority of some partition's replicas.

/// One action. Those on files stop the broker first, and start it again at some later time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Copies a broker's data directory for later.
    Backup,
    /// Empties a broker's data directory.
    Wipe,
    /// Replaces a broker's data directory by its backup.
    Restore,
    /// Replaces the directory of one partition by that in the backup.
    RestorePartition,
    DeletePartitionDirectory,
    DeleteMetadataDirectory,
    /// Starts a copy of a broker's data directory as a second process.
    Clone,
    /// Moves a partition to other brokers, whether or not they are up.
    Reassign,
    /// Cancels a reassignment.
    Cancel,
    ChangeReplicationFactor,
    /// Moves everything off a broker and unregisters it.
    Unregister,
    /// Deletes a topic and creates it again under the same name.
    RecreateTopic,
}

/// The actions, and how often each is drawn. Restores need backups.
const WEIGHTS: [(Action, usize); 12] = [
    (Action::Backup, 4),
    (Action::Wipe, 2),
    (Action::Restore, 3),
    (Action::RestorePartition, 2),
    (Action::DeletePartitionDirectory, 2),
    (Action::DeleteMetadataDirectory, 1),
    (Action::Clone, 1),
    (Action::Reassign, 2),
    (Action::Cancel, 1),
    (Action::ChangeReplicationFactor, 2),
    (Action::Unregister, 1),
    (Action::RecreateTopic, 1),
];

impl Action {
    pub fn all() -> impl Iterator<Item = Action> {
        WEIGHTS.into_iter().map(|(action, _)| action)
    }

    /// `below` returns a random number below its argument.
    pub fn draw(below: impl FnOnce(usize) -> usize) -> Action {
        let mut weighted = WEIGHTS.iter().flat_map(|&(action, weight)| std::iter::repeat_n(action, weight));
        let count = weighted.clone().count();
        weighted.nth(below(count)).unwrap_or(Action::Backup)
    }
}
