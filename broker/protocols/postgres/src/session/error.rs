//! Why a message or a statement failed.

use leat_sql::Failure;
use leat_values::SqlState;

pub(super) type Result<T> = std::result::Result<T, Error>;

/// The contents of an ErrorResponse or a NoticeResponse.
#[derive(Debug)]
pub(super) struct Error {
    pub(super) state: SqlState,
    pub(super) message: String,
    hint: Option<String>,
    /// The number of characters before the error.
    offset: Option<usize>,
    /// Drivers prepare a statement again if its error names a certain routine of PostgreSQL.
    routine: Option<&'static str>,
}

impl Error {
    pub(super) fn new(state: SqlState, message: impl Into<String>) -> Error {
        Error { state, message: message.into(), hint: None, offset: None, routine: None }
    }

    /// A failure of the statement that starts at byte `start` of the client's text.
    pub(super) fn in_text(failure: Failure, text: &str, start: usize) -> Error {
        let Some(line) = failure.line.checked_sub(1) else { return failure.into() };
        let line_start = start + text[start..].split_inclusive('\n').take(line as usize).map(str::len).sum::<usize>();
        Error { offset: Some(failure.column.saturating_sub(1) as usize), ..Error::from(failure) }
            .after(&text[..line_start])
    }

    /// Moves the position past `text`.
    pub(super) fn after(self, text: &str) -> Error {
        Error { offset: Some(self.offset.unwrap_or(0) + text.chars().count()), ..self }
    }

    pub(super) fn with_hint(self, hint: impl Into<String>) -> Error {
        Error { hint: Some(hint.into()), ..self }
    }

    pub(super) fn fields(&self, severity: &str) -> Vec<(u8, String)> {
        let position = self.offset.map(|offset| (offset + 1).to_string());
        let fields = [
            (b'S', Some(severity)),
            (b'V', Some(severity)),
            (b'C', Some(self.state.code())),
            (b'M', Some(self.message.as_str())),
            (b'H', self.hint.as_deref()),
            (b'P', position.as_deref()),
            (b'R', self.routine),
        ];
        // A message can quote a record, and a zero byte would end its field.
        fields.into_iter().filter_map(|(code, text)| Some((code, text?.replace('\0', "\\0")))).collect()
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        let routine = failure.is_stale_plan().then_some("RevalidateCachedQuery");
        let hint = failure.remedy.as_deref().map(str::to_owned);
        Error { hint, routine, ..Error::new(failure.sql_state(), failure.message) }
    }
}
