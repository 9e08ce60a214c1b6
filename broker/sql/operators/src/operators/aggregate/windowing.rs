//! The windows of an aggregation, and the watermarks at which they are due.

use leat_plan::graph::AggregateWindow;
use leat_plan::window::Slicer;
use leat_plan::{Emit, PlanError, Window};

use crate::operator::Progress;

#[derive(Debug, Clone)]
pub(super) enum Shape {
    /// One group per key, which never closes.
    None,
    Slices(Slicer),
    Sessions {
        gap_ms: i64,
    },
}

#[derive(Debug, Clone)]
pub(super) struct Windowing {
    pub(super) shape: Shape,
    /// How long after its end a window closes.
    pub(super) grace_ms: i64,
    pub(super) emit: Emit,
    pub(super) retention_ms: Option<i64>,
}

impl Windowing {
    pub(super) fn new(plan: Option<&AggregateWindow>) -> Result<Windowing, PlanError> {
        let Some(plan) = plan else {
            return Ok(Windowing { shape: Shape::None, grace_ms: 0, emit: Emit::Changes, retention_ms: None });
        };
        let (shape, grace_ms) = match (&plan.window, Slicer::for_window(&plan.window, plan.kafka_streams_windows)?) {
            // Kafka Streams accepts a row that arrives exactly gap plus grace later.
            (&Window::Session { gap_ms }, _) => {
                (Shape::Sessions { gap_ms }, plan.grace_ms.saturating_add(i64::from(plan.kafka_streams_windows)))
            }
            (Window::None, _) | (_, None) => return Err(PlanError::UnsupportedWindow),
            (_, Some(slicer)) => (Shape::Slices(slicer), plan.grace_ms),
        };
        Ok(Windowing { shape, grace_ms, emit: plan.emit, retention_ms: plan.retention_ms })
    }

    pub(super) fn has_windows(&self) -> bool {
        !matches!(self.shape, Shape::None)
    }

    /// The windows that end at or before this time are closed.
    #[inline]
    pub(super) fn closed_until(&self, watermark: i64) -> i64 {
        before(watermark, self.grace_ms)
    }

    /// The windows that end at or before this time have been emitted because of the watermark.
    pub(super) fn fired_until(&self, watermark: i64) -> i64 {
        if self.emit == Emit::OnTime { watermark } else { self.closed_until(watermark) }
    }
}

/// The time `delay_ms` before a watermark. The end of the input is after everything.
#[inline]
pub(super) fn before(watermark: i64, delay_ms: i64) -> i64 {
    Progress { watermark, is_loaded: false }.delayed(delay_ms).watermark
}
