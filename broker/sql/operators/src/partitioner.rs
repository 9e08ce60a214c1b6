//! Which partition of an exchange stage has a key.

use leat_formats::row_encoder::RowEncoder;
use leat_formats::schema::Schemas;
use leat_plan::graph::{Graph, NodeKind, SinkKey};
use leat_plan::{Placement, PlanError};
use leat_rows::Batch;

use crate::partition;

/// Hashes internal keys. With [`Placement::GroupKey`] it hashes their record keys instead, so that
/// each output partition has one writer, and its windows are in the order of time.
#[derive(Debug)]
pub(crate) struct Partitioner {
    /// Encodes the record key without its window.
    encoder: Option<RowEncoder>,
    key: Batch,
}

impl Partitioner {
    pub(crate) fn new(graph: &Graph, schemas: &Schemas) -> Result<Partitioner, PlanError> {
        let sink = graph.sink().filter(|sink| sink.output.placement == Placement::GroupKey);
        let mut encoder = None;
        // The group keys are the first columns of both the aggregate and the sink.
        if let Some(sink) = sink
            && let SinkKey::Fields { fields, .. } = &sink.key
            && let Some(node) = graph.nodes.iter().find(|node| matches!(node.kind, NodeKind::Aggregate(_)))
            && let NodeKind::Aggregate(aggregate) = &node.kind
        {
            let fields = fields.get(..aggregate.keys.len()).ok_or(PlanError::Invalid("a key lacks its group"))?;
            encoder = Some(RowEncoder::for_key(&sink.output, fields, &node.columns, schemas)?);
        }
        Ok(Partitioner { encoder, key: Batch::new(0) })
    }

    #[inline]
    pub(crate) fn partition(&mut self, key: &[u8], count: i32) -> i32 {
        let Some(encoder) = &mut self.encoder else { return partition::for_key(key, count) };
        self.key.discard_row();
        if self.key.push_encoded(key).is_ok()
            && let Ok(record_key) = encoder.encode(self.key.pending())
        {
            return partition::for_key(record_key.unwrap_or_default(), count);
        }
        // The sink rejects the results of a key that cannot be written.
        partition::for_key(key, count)
    }
}
