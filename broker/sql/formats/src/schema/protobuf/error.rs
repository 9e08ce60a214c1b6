//! Why columns and the fields of a message cannot be mapped to each other.

#[derive(Debug)]
pub(super) struct MappingError {
    /// The names that lead to the field, outermost first; empty for the whole message.
    path: Vec<String>,
    reason: String,
}

impl From<String> for MappingError {
    fn from(reason: String) -> MappingError {
        MappingError { path: Vec::new(), reason }
    }
}

impl From<&str> for MappingError {
    fn from(reason: &str) -> MappingError {
        reason.to_owned().into()
    }
}

impl From<MappingError> for String {
    fn from(MappingError { path, reason }: MappingError) -> String {
        if path.is_empty() { reason } else { format!("field {}: {reason}", path.join(".")) }
    }
}

/// Puts a field's name before the path in an error.
pub(super) fn in_field(name: &str, error: impl Into<MappingError>) -> MappingError {
    let mut error: MappingError = error.into();
    error.path.insert(0, name.to_owned());
    error
}
