//! The corrections that apply to new statements in every dialect, but not to the text that earlier
//! releases stored. The compiler reads their names, never the revision.

/// The setting that says which [`Corrections`] a statement has. The broker stores it, and passes it
/// on with a pipeline's state. `SET` does not accept it. Releases up to 0.4.0 have revision 0.
pub const REVISION_SETTING: &str = "rules.revision";

/// The revision of new statements. A released revision never changes.
pub const LATEST_REVISION: u32 = 1;

/// A field for each correction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Corrections {
    /// An inferred column has one type, however the statement uses it.
    pub has_fixed_column_types: bool,
    /// A hint of Flink that has no effect is ignored, not refused.
    pub ignores_flink_hints: bool,
}

impl Corrections {
    pub(super) fn of(revision: u32) -> Corrections {
        Corrections { has_fixed_column_types: revision >= 1, ignores_flink_hints: revision >= 1 }
    }
}
