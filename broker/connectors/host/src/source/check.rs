//! Rejects the JSON messages that would fail every query of their table.

use leat_connector_api::Role;
use leat_formats::{DecodeError, ObjectReader};
use leat_plan::{ColumnOrigin, Format};
use leat_planner::compile::{Definition, Dialect};
use leat_values::value::Value;

pub(super) struct MessageCheck {
    reader: ObjectReader,
    row: Vec<Value>,
}

impl MessageCheck {
    /// `None` if the driver encodes the records itself, or if only their readers can decode them.
    pub(super) fn new(table: &Definition) -> Option<MessageCheck> {
        let is_json_object =
            table.value_format == Format::Json && !table.unwrapped.value && table.schemas.envelope.is_none();
        if table.connector_role() != Some(Role::MessageSource) || !is_json_object {
            return None;
        }
        // The other dialects convert more values than this reader.
        let checks_types = matches!(table.dialect, Dialect::Standard | Dialect::Postgres) && !table.ignore_parse_errors;
        let columns = table.columns.iter().filter(|column| {
            checks_types && column.computed.is_none() && matches!(column.origin, ColumnOrigin::Value(_))
        });
        let reader = ObjectReader::new(columns.map(|it| (it.name.as_str(), it.data_type.clone())), table.timestamps);
        Some(MessageCheck { reader, row: vec![Value::Null; table.columns.len()] })
    }

    pub(super) fn check(&mut self, value: &[u8]) -> Result<(), DecodeError> {
        self.row.fill(Value::Null);
        self.reader.read(value, &mut self.row)
    }
}
