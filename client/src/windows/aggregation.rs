//! The builder of a windowed aggregation.

use std::marker::PhantomData;
use std::time::Duration;

use super::field::{Aggregate, Column, Condition, Field};
use super::key::Key;
use super::statements::Statements;
use crate::{Error, Start};

/// How event time is divided into windows. Durations must be whole milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Window(pub(super) WindowKind);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WindowKind {
    Tumbling { size: Duration },
    Hopping { size: Duration, advance: Duration },
    Session { gap: Duration },
    Calendar { unit: &'static str, time_zone: String },
}

impl Window {
    /// Adjacent windows of one size, aligned to the Unix epoch.
    pub fn tumbling(size: Duration) -> Window {
        Window(WindowKind::Tumbling { size })
    }

    /// Overlapping windows of one size. A new one starts every `advance`, and `size` may be at
    /// most 100,000 times that.
    pub fn hopping(size: Duration, advance: Duration) -> Window {
        Window(WindowKind::Hopping { size, advance })
    }

    /// Windows that end when a key has no record for more than `gap`. A session lasts from its
    /// first record to its last.
    pub fn session(gap: Duration) -> Window {
        Window(WindowKind::Session { gap })
    }

    /// The calendar days of an IANA time zone, such as `Europe/Oslo`.
    pub fn daily(time_zone: impl Into<String>) -> Window {
        Window(WindowKind::Calendar { unit: "DAY", time_zone: time_zone.into() })
    }

    /// The calendar months of an IANA time zone.
    pub fn monthly(time_zone: impl Into<String>) -> Window {
        Window(WindowKind::Calendar { unit: "MONTH", time_zone: time_zone.into() })
    }
}

/// When the result of a window is written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Emit {
    /// Once, when the window closes.
    #[default]
    Final,
    /// When the window ends, and again when records arrive within the grace period.
    OnTime,
    /// As it changes. Changes in quick succession are combined.
    Changes,
}

#[derive(Debug, Clone)]
pub(super) struct EventTime {
    pub(super) column: Column,
    pub(super) format: TimeFormat,
}

#[derive(Debug, Clone)]
pub(super) enum TimeFormat {
    EpochMillis,
    Rfc3339,
    Pattern(String),
}

/// Everything that the builder collects.
#[derive(Debug, Clone)]
pub(super) struct Spec {
    pub(super) topic: String,
    pub(super) start: Start,
    pub(super) event_time: Option<EventTime>,
    pub(super) has_unordered_history: bool,
    /// `Some(None)` disables the idle timeout.
    pub(super) idle_timeout: Option<Option<Duration>>,
    pub(super) filter: Option<Condition>,
    pub(super) key: Vec<Column>,
    pub(super) window: Option<Window>,
    pub(super) grace: Duration,
    pub(super) retention: Option<Duration>,
    pub(super) emit: Emit,
    pub(super) aggregates: Vec<(String, Aggregate)>,
}

/// Builds a [`Definition`]. A window and at least one aggregate are required. `K` is the type of
/// the key, and `()` if all records of a window form one group.
///
/// ```no_run
/// # use leat_client::*;
/// # use std::time::Duration;
/// # use leat_client::windows::*;
/// # async fn guide() -> Result<(), Error> {
/// let definition = Aggregation::of("clicks")
///     .key(field::<String>("page"))
///     .window(Window::tumbling(Duration::from_secs(60)))
///     .aggregate("clicks", count())
///     .output::<serde_json::Value>("views")?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct Aggregation<K = ()> {
    spec: Spec,
    key_type: PhantomData<fn() -> K>,
}

impl Aggregation {
    /// Starts an aggregation of a topic whose values are JSON objects.
    pub fn of(topic: impl Into<String>) -> Self {
        let spec = Spec {
            topic: topic.into(),
            start: Start::Earliest,
            event_time: None,
            has_unordered_history: false,
            idle_timeout: None,
            filter: None,
            key: Vec::new(),
            window: None,
            grace: Duration::ZERO,
            retention: None,
            emit: Emit::default(),
            aggregates: Vec::new(),
        };
        Self { spec, key_type: PhantomData }
    }

    /// Groups the records by a field, or by a tuple of fields. Records in which one of them is null
    /// are filtered out.
    pub fn key<F: Key>(mut self, key: F) -> Aggregation<F::Value> {
        self.spec.key = key.into_columns().0;
        Aggregation { spec: self.spec, key_type: PhantomData }
    }
}

impl<K> Aggregation<K> {
    /// Where the pipeline starts to read when it is created: [`Start::Earliest`] (the default),
    /// [`Start::Latest`] or [`Start::Timestamp`].
    pub fn start(mut self, start: Start) -> Self {
        self.spec.start = start;
        self
    }

    /// Takes the event time from a field, in milliseconds since the Unix epoch. By default, it is
    /// the record's timestamp. For text, use [`event_time_rfc3339`](Self::event_time_rfc3339).
    pub fn event_time(mut self, field: Field<i64>) -> Self {
        self.spec.event_time = Some(EventTime { column: field.column, format: TimeFormat::EpochMillis });
        self
    }

    /// Takes the event time from a field such as `2026-03-01T09:30:00.123456+01:00`, as `chrono` and
    /// `jiff::Timestamp` write it. Up to nine fractional digits are truncated to milliseconds.
    /// Times without an offset are UTC. Leap seconds, zone names and times before 1970 are rejected.
    ///
    /// ```
    /// # use leat_client::windows::{Aggregation, field};
    /// let orders = Aggregation::of("orders").event_time_rfc3339(field("placed_at")).unordered_history();
    /// ```
    pub fn event_time_rfc3339(mut self, field: Field<String>) -> Self {
        self.spec.event_time = Some(EventTime { column: field.column, format: TimeFormat::Rfc3339 });
        self
    }

    /// Closes no window until the pipeline has read the records that exist when it is created, so
    /// that none of them is late, whatever their order. Use it for a topic that was loaded from a
    /// file or a table. All windows of that history are open at once. It needs Leat 0.4.0.
    pub fn unordered_history(mut self) -> Self {
        self.spec.has_unordered_history = true;
        self
    }

    /// Takes the event time from a textual field. `format` is a pattern of Java's
    /// `DateTimeFormatter`, such as `dd.MM.yyyy HH:mm`. Times without a zone are UTC.
    pub fn event_time_with_format(mut self, field: Field<String>, format: impl Into<String>) -> Self {
        self.spec.event_time = Some(EventTime { column: field.column, format: TimeFormat::Pattern(format.into()) });
        self
    }

    /// How long a partition may have no records before its watermark advances anyway; 30 seconds by
    /// default. With `None`, only records and
    /// [`WindowedTable::advance`](super::WindowedTable::advance) close windows.
    pub fn idle_timeout(mut self, timeout: Option<Duration>) -> Self {
        self.spec.idle_timeout = Some(timeout);
        self
    }

    /// Aggregates only the records that meet a condition. With several filters, all must hold.
    pub fn filter(mut self, condition: Condition) -> Self {
        self.spec.filter = condition.added_to(self.spec.filter);
        self
    }

    /// Sets the window.
    pub fn window(mut self, window: Window) -> Self {
        self.spec.window = Some(window);
        self
    }

    /// How long, in event time, a window accepts records after its end; zero by default. A record
    /// that arrives after that is late.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.spec.grace = grace;
        self
    }

    /// Deletes a window's results once the watermark is this far past the window's start. By
    /// default, they are kept.
    pub fn retention(mut self, retention: Duration) -> Self {
        self.spec.retention = Some(retention);
        self
    }

    /// Sets when results are written; [`Emit::Final`] by default.
    pub fn emit(mut self, emit: Emit) -> Self {
        self.spec.emit = emit;
        self
    }

    /// Adds an aggregate, which becomes the field `name` of each result's value.
    pub fn aggregate(mut self, name: impl Into<String>, aggregate: Aggregate) -> Self {
        self.spec.aggregates.push((name.into(), aggregate));
        self
    }

    /// Names the pipeline and the topic of its results. `V` is deserialized from a JSON object that
    /// has one field for each aggregate.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the aggregation is incomplete or contradicts itself.
    pub fn output<V>(self, name: impl Into<String>) -> Result<Definition<K, V>, Error> {
        Ok(Definition { statements: Statements::render(&self.spec, &name.into())?, result_types: PhantomData })
    }
}

/// A complete aggregation, for [`Pipelines::create`](super::Pipelines::create).
#[derive(Debug, Clone)]
pub struct Definition<K, V> {
    pub(super) statements: Statements,
    result_types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Definition<K, V> {
    /// The statements that create the pipeline.
    pub fn to_sql(&self) -> String {
        format!("{}\n{}", self.statements.create_source, self.statements.create_table)
    }
}
