//! Syntax errors. Their text is part of the reasons for rejected records, so it must not change.

/// Where a text stops being JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected} at byte {at}")]
pub struct Error {
    pub expected: Expected,
    pub at: usize,
}

/// What valid JSON would have had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Expected {
    #[error("a digit")]
    Digit,
    #[error("an exponent")]
    Exponent,
    #[error("a string")]
    String,
    #[error("the end of the string")]
    StringEnd,
    #[error("valid escapes in the string that ends")]
    ValidEscapes,
}
