//! Windows of a plan.

use serde::{Deserialize, Serialize};

/// How rows are assigned to windows. Starts are aligned to `offset_ms` after the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Window {
    /// No window: one aggregate per key for all time, updated continuously.
    None,
    /// Windows of `size_ms`, one every `advance_ms`; tumbling if they are equal.
    Hopping {
        /// The length of a window.
        size_ms: i64,
        /// The interval between window starts.
        advance_ms: i64,
        /// The offset of window starts from the Unix epoch.
        offset_ms: i64,
    },
    /// Windows that start every `size_ms` and grow by `step_ms` up to that size.
    Cumulate {
        /// The length of the largest window; a multiple of the step.
        size_ms: i64,
        /// The interval between window ends.
        step_ms: i64,
        /// The offset of window starts from the Unix epoch.
        offset_ms: i64,
    },
    /// A window that lasts as long as rows of a key arrive within `gap_ms` of each other.
    Session {
        /// The inactivity gap that ends a session.
        gap_ms: i64,
    },
    /// Tumbling windows on civil time: the calendar and clocks of a time zone.
    Civil {
        /// The unit of a window's length.
        unit: CivilUnit,
        /// A window's length in units. Windows are aligned to the start of 1970 in the time zone.
        count: i64,
        /// The time zone's IANA name.
        zone: String,
    },
}

impl Window {
    /// The window type's name in SQL; `None` without a window.
    pub fn kind(&self) -> Option<&'static str> {
        match self {
            Window::None => None,
            Window::Hopping { size_ms, advance_ms, .. } if size_ms != advance_ms => Some("HOPPING"),
            Window::Hopping { .. } | Window::Civil { .. } => Some("TUMBLING"),
            Window::Cumulate { .. } => Some("CUMULATE"),
            Window::Session { .. } => Some("SESSION"),
        }
    }
}

/// A unit of civil time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CivilUnit {
    /// An hour of local time. When clocks are set back, the repeated hour forms one window.
    Hour,
    /// Like `Hour`, but a repeated hour forms two windows.
    ElapsedHour,
    /// A day, of 23 to 25 hours.
    Day,
    /// A week, from Monday.
    Week,
    /// A month.
    Month,
}

/// The window at the end of a record key, in the binary form of Kafka Streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyWindow {
    /// Decides which bounds the key holds.
    pub kind: KeyWindowKind,
    /// The number of key columns before the window. The next two are its start and its end.
    pub key_columns: usize,
    /// A pipeline has computed the windows, and marks their final results.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_final_results: bool,
}

/// The `window_type` of a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyWindowKind {
    /// The key holds the start.
    Tumbling {
        /// The distance from the start to the end.
        size_ms: i64,
    },
    /// The key holds the start.
    Hopping {
        /// The distance from the start to the end.
        size_ms: i64,
    },
    /// The key holds the end and the start.
    Session,
}

impl KeyWindowKind {
    /// Its name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            KeyWindowKind::Tumbling { .. } => "TUMBLING",
            KeyWindowKind::Hopping { .. } => "HOPPING",
            KeyWindowKind::Session => "SESSION",
        }
    }

    /// The size of every window; `None` for sessions.
    pub fn size_ms(self) -> Option<i64> {
        match self {
            KeyWindowKind::Tumbling { size_ms } | KeyWindowKind::Hopping { size_ms } => Some(size_ms),
            KeyWindowKind::Session => None,
        }
    }
}
