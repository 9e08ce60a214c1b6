//! DeleteRecords.

use leat_admin::records::RecordDeletion;
use leat_protocol::messages::*;

use super::{Session, error_fields};

pub(crate) async fn delete(session: &Session<'_>, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let deletions = request.topics.iter().map(|topic| RecordDeletion {
        topic: &topic.name,
        offsets: topic.partitions.iter().map(|partition| (partition.partition_index, partition.offset)).collect(),
    });
    let results = session.admin.delete_records(session.caller, &Vec::from_iter(deletions)).await;
    let topics = request.topics.iter().zip(results).map(|(topic, results)| {
        let partitions = topic.partitions.iter().zip(results).map(|(partition, result)| DeleteRecordsPartitionResult {
            partition_index: partition.partition_index,
            error_code: error_fields(&result).0,
            low_watermark: result.unwrap_or(-1),
        });
        DeleteRecordsTopicResult { name: topic.name.clone(), partitions: partitions.collect() }
    });
    DeleteRecordsResponse { topics: topics.collect(), ..Default::default() }
}
