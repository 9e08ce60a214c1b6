//! Rejects the statements that a read-only request must not run.

use leat_metadata::ErrorKind;
use leat_planner::sql::{self, Statement, StatementKind};

use super::Failure;

/// Fails at the first statement that changes anything but the request's own settings.
pub(super) fn check(statements: &[Statement]) -> Result<(), Failure> {
    let Some(statement) = statements.iter().find(|statement| !only_reads(&statement.kind)) else { return Ok(()) };
    let message = "the request is read-only, and this statement would make a change: remove it, or run it without \
                   read_only";
    Err(Failure::from(sql::Error::at(statement.at, message).with_source(&statement.script))
        .with_kind(ErrorKind::Denied))
}

/// Has no wildcard arm, so that each new kind of statement must be classified.
pub(super) fn only_reads(kind: &StatementKind) -> bool {
    match kind {
        StatementKind::Select(_)
        | StatementKind::Set { .. }
        | StatementKind::Unset(_)
        | StatementKind::Variable { .. }
        | StatementKind::Assert(_)
        | StatementKind::AssertRow(_)
        | StatementKind::Print(_)
        | StatementKind::Refresh(_)
        | StatementKind::Show(_)
        | StatementKind::ShowCreate { .. }
        | StatementKind::DescribeAll(_)
        | StatementKind::DescribeFunction(_)
        | StatementKind::Describe { .. }
        | StatementKind::Explain(_)
        | StatementKind::ExplainName(_) => true,
        StatementKind::Function(statement) => matches!(statement, sql::FunctionStatement::ShowCreate(_)),
        StatementKind::Connector(statement) => statement.is_read_only(),
        StatementKind::Define(_)
        | StatementKind::CreateAs(_)
        | StatementKind::InsertSelect { .. }
        | StatementKind::InsertValues { .. }
        | StatementKind::CreateType { .. }
        | StatementKind::CreateIndex { .. }
        | StatementKind::DropType { .. }
        | StatementKind::Pause(_)
        | StatementKind::Resume(_)
        | StatementKind::AcceptLoss(_)
        | StatementKind::AddColumns { .. }
        | StatementKind::Rename { .. }
        | StatementKind::Upgrade(_)
        | StatementKind::Drop { .. }
        | StatementKind::DropSavepoint { .. }
        | StatementKind::Terminate(_)
        | StatementKind::Advance { .. }
        | StatementKind::Savepoint { .. } => false,
    }
}
