//! Pauses an operator at a record whose schema is not visible yet.
//!
//! Where it pauses depends only on its state, and how it continues only on a
//! [`SchemaDecision`](super::SchemaDecision) later in the log. So every replica and every replay
//! treats a record alike, however far its metadata lags or has moved on.

use leat_formats::schema::VisibleSchemas;

use super::Operator;

impl Operator {
    /// The offset of the record at which the operator is paused until
    /// [`Operator::set_visible_schemas`].
    pub fn awaiting_offset(&self) -> Option<i64> {
        self.stage.awaiting_offset()
    }

    /// The schemas that the records of the source see.
    pub fn visible_schemas(&self) -> VisibleSchemas {
        self.stage.visible_schemas()
    }

    /// Extends the schemas that the records of the source see. Returns false, and changes nothing,
    /// if this replica does not have them yet.
    #[must_use]
    pub fn set_visible_schemas(&mut self, visible: VisibleSchemas) -> bool {
        if !self.has_schemas(visible) {
            return false;
        }
        self.stage.set_visible_schemas(visible);
        true
    }

    pub(super) fn has_schemas(&self, visible: VisibleSchemas) -> bool {
        self.role.pipeline.schemas.sequence() >= visible.sequence_max
    }
}
