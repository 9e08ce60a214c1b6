//! Wraps changes in the envelope of Debezium. As in Flink, an update is a deletion and a creation.

use leat_plan::graph::SinkField;
use leat_plan::{Envelope, PlanError};
use leat_rows::codec::{CorruptState, put_bytes, put_len, tag};
use leat_rows::{Batch, Meta, Row};
use leat_values::value::Type;

#[derive(Debug)]
pub(super) struct EnvelopeBuilder {
    /// The columns of the input that are the row.
    columns: Vec<usize>,
    /// The columns of the envelope.
    pub(super) fields: Vec<(String, Type)>,
    envelope: Batch,
}

impl EnvelopeBuilder {
    pub(super) fn new(value: &[SinkField], input: &[(String, Type)]) -> Result<EnvelopeBuilder, PlanError> {
        let field = |field: &SinkField| Some((field.name.clone(), input.get(field.column)?.1.clone()));
        let row = value.iter().map(field).collect::<Option<_>>();
        let fields = Envelope::fields(row.ok_or(PlanError::Invalid("a sink's field has no column"))?);
        let columns = value.iter().map(|field| field.column).collect();
        Ok(EnvelopeBuilder { columns, envelope: Batch::new(fields.len()), fields })
    }

    /// The fields of a value that consists of the envelope.
    pub(super) fn sink_fields(&self) -> Vec<SinkField> {
        self.fields.iter().enumerate().map(|(column, (name, _))| SinkField { name: name.clone(), column }).collect()
    }

    pub(super) fn wrap(&mut self, row: Row<'_>, is_retraction: bool) -> Result<Row<'_>, CorruptState> {
        self.envelope.reset(self.fields.len());
        self.envelope.push_nulls(usize::from(!is_retraction));
        self.envelope.push_with(|out| {
            out.push(tag::STRUCT);
            put_len(out, self.columns.len());
            self.columns.iter().for_each(|&column| out.extend_from_slice(row.field(column)));
        });
        self.envelope.push_nulls(usize::from(is_retraction));
        self.envelope.push_with(|out| {
            out.push(tag::STRING);
            put_bytes(out, if is_retraction { b"d" } else { b"c" });
        });
        self.envelope.finish_row(Meta::new(1, 0))?;
        self.envelope.get(0).map(|(envelope, _)| envelope).ok_or(CorruptState("an envelope is missing"))
    }
}
