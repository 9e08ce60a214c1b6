//! Windows on civil time: hours, days, weeks and months as a time zone's clocks show them.

use std::cell::Cell;

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

use super::Span;
use crate::{CivilUnit, PlanError};

const HOUR_MS: i64 = 3_600_000;

/// Computes tumbling windows of `count` calendar units in a time zone.
#[derive(Debug, Clone)]
pub struct Calendar {
    unit: CivilUnit,
    count: i64,
    zone: TimeZone,
    /// Caches the last window, because consecutive rows often share one.
    cached_window: Cell<Span>,
}

impl Calendar {
    pub fn new(unit: CivilUnit, count: i64, zone: &str) -> Result<Calendar, PlanError> {
        // Use the bundled time zone database rather than the system's, so that all replicas agree.
        let zone = jiff::tz::TimeZoneDatabase::bundled()
            .get(zone)
            .map_err(|_| PlanError::UnknownTimeZone { zone: zone.to_owned() })?;
        if count < 1 {
            return Err(PlanError::EmptyWindow { count });
        }
        Ok(Calendar { unit, count, zone, cached_window: Cell::new(Span { start: 0, end: 0 }) })
    }

    /// The window that contains a time.
    pub fn window(&self, time: i64) -> Span {
        let cached_window = self.cached_window.get();
        if cached_window.start <= time && time < cached_window.end {
            return cached_window;
        }
        let window = self.compute_window(time);
        self.cached_window.set(window);
        window
    }

    fn compute_window(&self, time: i64) -> Span {
        let Ok(timestamp) = Timestamp::from_millisecond(time) else {
            // The time is outside the range that the calendar supports.
            return Span { start: time, end: time.saturating_add(1) };
        };
        if self.unit == CivilUnit::ElapsedHour {
            return self.hour(timestamp);
        }
        let local = self.zone.to_datetime(timestamp);
        let start = self.floor(local);
        let (mut from, mut until) = (self.to_unix_ms(start), self.to_unix_ms(self.next(start)));
        // When clocks are set back, an hour occurs twice. Its second occurrence belongs to the
        // window that has not ended.
        if from > time {
            until = from;
            from = time.min(from);
        }
        Span { start: from, end: until.max(time.saturating_add(1)) }
    }

    /// The hour according to the UTC offset in effect at a time. It is cut short if the offset
    /// changes within it.
    fn hour(&self, timestamp: Timestamp) -> Span {
        let utc_offset_ms = |at| i64::from(self.zone.to_offset(at).seconds()) * 1_000;
        let (time, current_offset) = (timestamp.as_millisecond(), utc_offset_ms(timestamp));
        let start = super::floor(time, HOUR_MS, -current_offset);
        let mut hour = Span { start, end: start.saturating_add(HOUR_MS) };
        if let Some(transition) = self.zone.following(timestamp).next().map(|next| next.timestamp())
            && utc_offset_ms(transition) != current_offset
        {
            hour.end = hour.end.min(transition.as_millisecond());
        }
        // Include a transition at exactly this time.
        let next = Timestamp::from_millisecond(time.saturating_add(1)).unwrap_or(timestamp);
        if let Some(transition) = self.zone.preceding(next).next().map(|last| last.timestamp())
            && let Ok(before) = Timestamp::from_millisecond(transition.as_millisecond().saturating_sub(1))
            && utc_offset_ms(before) != current_offset
        {
            hour.start = hour.start.max(transition.as_millisecond());
        }
        hour
    }

    fn floor(&self, local: DateTime) -> DateTime {
        let origin = Date::constant(1970, 1, 1);
        let days = |date: Date| i64::from((date - origin).get_days());
        let since_window_start = match self.unit {
            CivilUnit::Hour | CivilUnit::ElapsedHour => {
                let hours = days(local.date()) * 24 + i64::from(local.hour());
                let hour_start = local.date().at(local.hour(), 0, 0, 0);
                return hour_start.checked_sub(hours.rem_euclid(self.count).hours()).unwrap_or(hour_start);
            }
            CivilUnit::Day => days(local.date()).rem_euclid(self.count).days(),
            CivilUnit::Week => {
                // The first of January 1970 was a Thursday.
                (days(local.date()) + 3).rem_euclid(self.count * 7).days()
            }
            CivilUnit::Month => {
                let months = (i64::from(local.year()) - 1970) * 12 + i64::from(local.month()) - 1;
                let month_start = local.date().first_of_month();
                let start = month_start.checked_sub(months.rem_euclid(self.count).months()).unwrap_or(month_start);
                return start.at(0, 0, 0, 0);
            }
        };
        local.date().checked_sub(since_window_start).unwrap_or(local.date()).at(0, 0, 0, 0)
    }

    fn next(&self, start: DateTime) -> DateTime {
        let step = match self.unit {
            CivilUnit::Hour | CivilUnit::ElapsedHour => self.count.hours(),
            CivilUnit::Day => self.count.days(),
            CivilUnit::Week => (self.count * 7).days(),
            CivilUnit::Month => self.count.months(),
        };
        start.checked_add(step).unwrap_or(DateTime::MAX)
    }

    /// The instant at which the zone's clocks show this time or, if they skip it, at which they
    /// jump.
    fn to_unix_ms(&self, local: DateTime) -> i64 {
        self.zone.to_ambiguous_timestamp(local).compatible().map_or(i64::MAX, |timestamp| timestamp.as_millisecond())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(unit: CivilUnit, count: i64, zone: &str, time: &str) -> (String, String) {
        let calendar = Calendar::new(unit, count, zone).unwrap();
        let window = calendar.window(time.parse::<Timestamp>().unwrap().as_millisecond());
        let text = |ms| Timestamp::from_millisecond(ms).unwrap().to_string();
        (text(window.start), text(window.end))
    }

    fn check(unit: CivilUnit, count: i64, zone: &str, time: &str, start: &str, end: &str) {
        assert_eq!(window(unit, count, zone, time), (start.to_owned(), end.to_owned()), "{time}");
    }

    #[test]
    fn a_day_has_23_or_25_hours_when_clocks_change() {
        let berlin = "Europe/Berlin";
        check(CivilUnit::Day, 1, berlin, "2024-03-31T12:00:00Z", "2024-03-30T23:00:00Z", "2024-03-31T22:00:00Z");
        check(CivilUnit::Day, 1, berlin, "2024-10-27T12:00:00Z", "2024-10-26T22:00:00Z", "2024-10-27T23:00:00Z");
        check(CivilUnit::Day, 1, "UTC", "1969-12-31T23:59:59Z", "1969-12-31T00:00:00Z", "1970-01-01T00:00:00Z");
    }

    #[test]
    fn weeks_begin_on_monday_and_months_on_the_first() {
        check(CivilUnit::Week, 1, "UTC", "2024-02-29T01:00:00Z", "2024-02-26T00:00:00Z", "2024-03-04T00:00:00Z");
        check(CivilUnit::Month, 1, "UTC", "2024-02-29T01:00:00Z", "2024-02-01T00:00:00Z", "2024-03-01T00:00:00Z");
        check(CivilUnit::Month, 3, "UTC", "2024-02-29T01:00:00Z", "2024-01-01T00:00:00Z", "2024-04-01T00:00:00Z");
    }

    #[test]
    fn windows_are_contiguous_across_a_dst_transition() {
        for unit in [CivilUnit::Hour, CivilUnit::ElapsedHour, CivilUnit::Day] {
            let calendar = Calendar::new(unit, 1, "America/New_York").unwrap();
            let from = "2013-11-02T12:00:00Z".parse::<Timestamp>().unwrap().as_millisecond();
            let mut before = calendar.window(from);
            for time in (from..from + 48 * 3_600_000).step_by(600_000) {
                let window = calendar.window(time);
                assert!(window.start <= time && time < window.end, "{time}");
                assert!(window == before || window.start == before.end, "{before:?} then {window:?}");
                before = window;
            }
        }
    }

    #[test]
    fn repeated_hour_forms_two_windows() {
        let (hour, york) = (CivilUnit::ElapsedHour, "America/New_York");
        check(hour, 1, york, "2026-11-01T05:30:00Z", "2026-11-01T05:00:00Z", "2026-11-01T06:00:00Z");
        check(hour, 1, york, "2026-11-01T06:30:00Z", "2026-11-01T06:00:00Z", "2026-11-01T07:00:00Z");
        check(hour, 1, york, "2026-03-08T07:30:00Z", "2026-03-08T07:00:00Z", "2026-03-08T08:00:00Z");
        // Clocks go back by half an hour, from 2:00 to 1:30.
        let howe = "Australia/Lord_Howe";
        check(hour, 1, howe, "2026-04-04T14:45:00Z", "2026-04-04T14:00:00Z", "2026-04-04T15:00:00Z");
        check(hour, 1, howe, "2026-04-04T15:10:00Z", "2026-04-04T15:00:00Z", "2026-04-04T15:30:00Z");
        check(hour, 1, "Asia/Kolkata", "2026-04-04T15:10:00Z", "2026-04-04T14:30:00Z", "2026-04-04T15:30:00Z");
    }

    #[test]
    fn error_names_an_unknown_zone() {
        assert!(Calendar::new(CivilUnit::Day, 1, "Mars/Olympus").unwrap_err().to_string().contains("Mars/Olympus"));
    }
}
