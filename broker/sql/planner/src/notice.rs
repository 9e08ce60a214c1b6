//! What a statement reports besides its result. Programs act on the code, never on the message.

use std::borrow::Cow;
use std::fmt;

/// How much attention a notice needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Advice, or a detail of the response.
    Info,
    /// Results or effects may not be the intended ones.
    Warning,
}

impl Severity {
    /// The name that clients see.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Info => "info",
            Severity::Warning => "warning",
        }
    }
}

macro_rules! codes {
    ($($(#[$doc:meta])* $code:ident = $name:literal, $severity:ident;)*) => {
        /// What a notice is about. A released code keeps its name; docs/reference/sql/notices.md lists them.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $($(#[$doc])* $code,)*
        }

        const CODES: &[(&str, Severity)] = &[$(($name, Severity::$severity)),*];
    };
}

codes! {
    /// An option, hint, setting or clause is ignored.
    NoEffect = "no_effect", Info;
    /// The statement may not mean what it seems to, or what it means in other systems.
    Semantics = "semantics", Warning;
    /// The sources or the port disagree on the dialect.
    DialectConflict = "dialect_conflict", Warning;
    /// The rules, types or plan of an earlier release apply, or differ.
    Compatibility = "compatibility", Warning;
    /// Values are rounded, truncated or not carried exactly.
    InexactValue = "inexact_value", Warning;
    /// Results are emitted later than may be expected.
    EmitDelay = "emit_delay", Info;
    /// State, or the work for each change, has no limit.
    StateGrowth = "state_growth", Info;
    /// The plan is expensive, and another form of the query avoids that.
    SlowPlan = "slow_plan", Info;
    /// Rows are, or can be, dropped as late.
    LateRows = "late_rows", Warning;
    /// Rows are, or can be, rejected or left out.
    RejectedRows = "rejected_rows", Warning;
    /// The result may lack rows, or be out of date.
    IncompleteResult = "incomplete_result", Warning;
    /// Inferred columns may not be the intended ones.
    InferredColumns = "inferred_columns", Warning;
    /// The records lack declared columns, which are null.
    MissingColumns = "missing_columns", Warning;
    /// A registered schema differs from the columns, or could not be changed.
    Schema = "schema", Warning;
    /// Earlier rows, state or readers do not follow the statement.
    ExistingData = "existing_data", Warning;
    /// A topic is shared, kept, missing or part of a cycle, or its settings do not fit.
    Topic = "topic", Warning;
    /// A name hides a topic, or means something else to other users.
    NameResolution = "name_resolution", Warning;
    /// The statement changes who owns or can read something.
    Access = "access", Warning;
    /// A pipeline is, or was, not running normally.
    PipelineState = "pipeline_state", Warning;
    /// A connector or a connection needs attention.
    ConnectorState = "connector_state", Warning;
    /// Part of the response, as of `DESCRIBE`, that is not a row.
    Detail = "detail", Info;
}

impl Code {
    /// The name that clients see.
    pub fn name(self) -> &'static str {
        CODES[self as usize].0
    }
}

/// A remark on a statement that has not failed. It is displayed as the text that clients print.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Notice {
    /// What it is about.
    pub code: Code,
    /// The cause and the remedy.
    pub message: Cow<'static, str>,
    is_labeled: bool,
}

impl Notice {
    /// A notice with the severity of its code.
    pub fn new(code: Code, message: impl Into<String>) -> Notice {
        Notice { code, message: Cow::Owned(message.into()), is_labeled: false }
    }

    /// Like [`Notice::new`], for a `const`.
    pub const fn constant(code: Code, message: &'static str) -> Notice {
        Notice { code, message: Cow::Borrowed(message), is_labeled: false }
    }

    /// A [labeled](Notice::labeled) notice.
    pub fn warning(code: Code, message: impl Into<String>) -> Notice {
        Notice::new(code, message).labeled()
    }

    /// Makes it a warning whatever its code, and says so in its text, for clients that show only that.
    #[must_use]
    pub const fn labeled(mut self) -> Notice {
        self.is_labeled = true;
        self
    }

    /// How much attention it needs.
    pub fn severity(&self) -> Severity {
        if self.is_labeled { Severity::Warning } else { CODES[self.code as usize].1 }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_labeled { "Warning: " } else { "" }, self.message)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_code_is_documented() {
        let page = include_str!("../../../../docs/reference/sql/notices.md");
        for (name, severity) in super::CODES {
            assert!(page.contains(&format!("| `{name}` | {} |", severity.name())), "{name}");
        }
    }
}
