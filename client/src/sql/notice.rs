//! The hints and warnings of a statement.

use serde::Deserialize;

/// A hint or a warning about a statement that has not failed.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Notice {
    /// What it is about, such as `late_rows`. Brokers up to 0.4.0 send no code.
    pub code: Option<String>,
    /// How much attention it needs.
    pub severity: Severity,
    /// The text for the user, whose wording can change.
    pub text: String,
}

/// How much attention a [`Notice`] needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Severity {
    /// Advice, or a detail of the response.
    Info,
    /// Results or effects may not be the intended ones.
    Warning,
    /// The broker has sent no severity, or one that this version does not know.
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(super) enum NoticeLine {
    Coded(Notice),
    Text(String),
}

impl From<NoticeLine> for Notice {
    fn from(line: NoticeLine) -> Notice {
        match line {
            NoticeLine::Coded(notice) => notice,
            NoticeLine::Text(text) => Notice { code: None, severity: Severity::Unknown, text },
        }
    }
}
