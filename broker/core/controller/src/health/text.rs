//! Phrases of the messages about a cluster's health.

/// "1 partition is", or "2 partitions are".
pub(super) fn subject(count: usize, noun: &str) -> String {
    format!("{} {}", counted(count, noun), if count == 1 { "is" } else { "are" })
}

/// "1 partition", or "2 partitions".
pub(super) fn counted(count: usize, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

/// "broker 1", or "brokers 1, 2".
pub(super) fn brokers(nodes: impl IntoIterator<Item = i32>) -> String {
    let nodes: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    format!("broker{} {}", if nodes.len() == 1 { "" } else { "s" }, nodes.join(", "))
}
