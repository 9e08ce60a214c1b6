//! Which merge partition receives a group's partials, and so writes its results.

use leat_formats::encoder::Encoder;
use leat_formats::schema::Schemas;
use leat_operators::partition;
use leat_plan::{Body, Placement, Plan, PlanError};
use leat_rows::codec::Reader;
use leat_values::value::Value;

/// Maps the internal keys of groups to partitions.
#[derive(Debug)]
pub(super) struct GroupPartitioner {
    partition_count: i32,
    /// Encodes the record key without its window; `None` if the internal key is hashed.
    encoder: Option<Encoder>,
    values: Vec<Value>,
    record_key: Vec<u8>,
}

impl GroupPartitioner {
    pub(super) fn new(plan: &Plan, partition_count: i32, schemas: &Schemas) -> Result<GroupPartitioner, PlanError> {
        let encoder = match &plan.body {
            Body::Aggregate(aggregate) if plan.output.placement == Placement::GroupKey && partition_count > 1 => {
                aggregate
                    .key
                    .get(..aggregate.keys.len())
                    .map(|fields| Encoder::for_key(&plan.output, fields, schemas))
                    .transpose()?
            }
            _ => None,
        };
        Ok(GroupPartitioner { partition_count, encoder, values: Vec::new(), record_key: Vec::new() })
    }

    pub(super) fn partition(&mut self, key: &[u8]) -> i32 {
        let Some(encoder) = &mut self.encoder else { return partition::for_key(key, self.partition_count) };
        let mut reader = Reader::new(key);
        self.values.clear();
        // The merge stage reports a key that cannot be decoded.
        self.values.extend((0..encoder.field_count()).map(|_| reader.value().unwrap_or_default()));
        self.record_key.clear();
        // The merge stage rejects the results of a key that cannot be written.
        let is_written = encoder.encode_into(&self.values, &mut self.record_key).is_ok();
        partition::for_key(if is_written { &self.record_key } else { key }, self.partition_count)
    }
}
