//! Maps a group to the partition that the Java producer would choose for its key.

use leat_protocol::partitioner;

/// The partition for a key, out of `partition_count` partitions.
pub fn for_key(key: &[u8], partition_count: i32) -> i32 {
    let partition_count = usize::try_from(partition_count).unwrap_or(1).max(1);
    i32::try_from(partitioner::for_key(key, partition_count)).unwrap_or(0)
}
