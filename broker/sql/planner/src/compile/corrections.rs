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
    /// An inferred time that Avro encodes as a number stays a time, and is converted where a number is needed.
    pub converts_encoded_times: bool,
    /// A valid hint of Flink is applied or ignored. A refusal would select rules version 2.
    pub accepts_flink_hints: bool,
    /// `\w`, `\d` and `\s` match only ASCII.
    pub has_ascii_classes: bool,
    /// `CEIL(x, scale)` and `FLOOR(x, scale)` use their scale.
    pub rounds_to_scale: bool,
}

impl Corrections {
    pub(super) fn of(revision: u32) -> Corrections {
        Corrections {
            has_ascii_classes: revision >= 1,
            rounds_to_scale: revision >= 1,
            converts_encoded_times: revision >= 1,
            accepts_flink_hints: revision >= 1,
        }
    }
}
