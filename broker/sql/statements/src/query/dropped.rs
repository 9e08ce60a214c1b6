//! Counts the rows that a query drops as late or rejected, and explains them and its warnings to its
//! client.

use std::time::{Duration, Instant};

use leat_formats::Warning;
use leat_operators::side_header;
use leat_operators::stage::Emission;
use leat_planner::notice::{Code, Notice};

use crate::rejections::Rejections;
use crate::upstream::HISTORY_HINT;

/// The units of a suggested grace period, largest first.
const UNITS: [(&str, u64); 4] = [("DAY", 86_400_000), ("HOUR", 3_600_000), ("MINUTE", 60_000), ("SECOND", 1_000)];

/// How often a continuous query reports its counts, if they have changed.
const UPDATE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct DroppedRows {
    late_count: u64,
    /// The furthest that the watermark was past the end of a window that a row missed.
    late_ms_max: i64,
    rejections: Rejections,
    /// The late and rejected rows at the last update, and its time.
    reported: (u64, u64),
    reported_warnings: Vec<Warning>,
    reported_at: Option<Instant>,
    /// The source is in the Flink dialect, and its watermark allows this much disorder.
    watermark_delay_ms: Option<i64>,
}

/// How far the watermark was past the end of the first window that a row missed.
fn late_ms(emission: &Emission) -> Option<i64> {
    let watermark: i64 = side_header(emission, "leat.watermark")?.parse().ok()?;
    // A window is `start-end`, and either can be negative.
    let end_of = |window: &str| window.get(1..)?.split_once('-')?.1.parse::<i64>().ok();
    Some(watermark.saturating_sub(side_header(emission, "leat.windows")?.split(',').filter_map(end_of).min()?))
}

/// The shortest round duration above `ms`, as a count and a unit.
fn duration_above(ms: i64) -> (u64, &'static str) {
    let ms = ms.max(0).unsigned_abs();
    let (unit, unit_ms) = UNITS.into_iter().find(|(_, unit_ms)| ms >= *unit_ms).unwrap_or(UNITS[3]);
    (ms / unit_ms + 1, unit)
}

fn warning_notices(warnings: &[Warning]) -> Vec<Notice> {
    Warning::texts(warnings).iter().map(|text| Notice::warning(Code::InexactValue, text)).collect()
}

impl DroppedRows {
    pub(super) fn new(watermark_delay_ms: Option<i64>) -> DroppedRows {
        DroppedRows { watermark_delay_ms, ..DroppedRows::default() }
    }

    /// Counts a late row. Returns a notice about it if it is the first.
    pub(super) fn add_late(&mut self, emission: &Emission) -> Option<Notice> {
        self.late_count += 1;
        self.late_ms_max = self.late_ms_max.max(late_ms(emission).unwrap_or(0));
        (self.late_count == 1).then(|| {
            Notice::new(Code::LateRows, format!("A row was late for a window, and is dropped. {}", self.remedy("it")))
        })
    }

    /// Counts a rejected record. Returns a notice about it if it is the first.
    pub(super) fn add_rejected(&mut self, emission: &Emission) -> Option<Notice> {
        let position = side_header(emission, "leat.partition").zip(side_header(emission, "leat.offset"));
        self.rejections.add(
            side_header(emission, "leat.reason").unwrap_or_default(),
            leat_operators::side_diagnosis(emission),
            position,
        );
        if self.rejections.count() > 1 {
            return None;
        }
        self.rejections.notice()
    }

    /// The notices of a continuous query about the rows after the first of each kind.
    pub(super) fn update(&mut self, warnings: impl FnOnce() -> Vec<Warning>) -> Vec<Notice> {
        let mut notices = Vec::new();
        if self.reported_at.is_some_and(|at| at.elapsed() < UPDATE_INTERVAL) {
            return notices;
        }
        let (late, rejected) = std::mem::replace(&mut self.reported, (self.late_count, self.rejections.count()));
        if self.late_count > late.max(1) {
            notices.push(Notice::new(
                Code::LateRows,
                format!("So far, {} rows were late. {} {HISTORY_HINT}", self.late_count, self.remedy("them")),
            ));
        }
        if self.rejections.count() > rejected.max(1) {
            notices.extend(self.rejections.notice());
        }
        // A warning is repeated whenever its count has another digit.
        let (previous, current) = (&self.reported_warnings, warnings());
        let is_news = |new: &&Warning| {
            let found = previous.binary_search_by(|old| (old.kind, &old.name).cmp(&(new.kind, &new.name)));
            !found.is_ok_and(|at| {
                !new.kind.has_exact_count() || previous[at].count.checked_ilog10() == new.count.checked_ilog10()
            })
        };
        let news = Vec::from_iter(current.iter().filter(is_news).cloned());
        notices.extend(warning_notices(&news));
        self.reported_warnings.retain(|old| news.iter().all(|new| (new.kind, &new.name) != (old.kind, &old.name)));
        self.reported_warnings = Warning::sum(self.reported_warnings.drain(..).chain(news));
        self.reported_at = (!notices.is_empty()).then(Instant::now);
        notices
    }

    fn remedy(&self, rows: &str) -> String {
        let (count, unit) = duration_above(self.late_ms_max.saturating_add(self.watermark_delay_ms.unwrap_or(0)));
        match self.watermark_delay_ms {
            Some(_) => format!(
                "A WATERMARK with INTERVAL '{count}' {unit} would keep {rows}, as would \
                 SET 'execution.runtime-mode'='batch' for a query without EMIT."
            ),
            None => {
                let plural = if count == 1 { "" } else { "S" };
                format!("GRACE PERIOD {count} {unit}{plural} would keep {rows}, as would the query without EMIT.")
            }
        }
    }

    /// The notices at the end of a query.
    pub(super) fn summary(&self, warnings: &[Warning]) -> Vec<Notice> {
        let unreported = warnings.iter().filter(|warning| !self.reported_warnings.contains(warning));
        let mut notices = warning_notices(&Vec::from_iter(unreported.cloned()));
        if self.late_count > 0 {
            notices.extend([
                Notice::new(Code::LateRows, format!("{} rows were late for a window.", self.late_count)),
                Notice::new(Code::LateRows, self.remedy("them")),
            ]);
        }
        notices.extend(self.rejections.notice());
        notices
    }
}
