//! The flights scheduled to leave New York in January 2013, embedded from `cli/data`.

use flate2::read::GzDecoder;
use jiff::Timestamp;
use jiff::civil;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

/// Why the embedded flight data cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FlightDataError {
    #[error("{}-{}-{} {}: {error}", .year, .month, .day, .time)]
    Departure { year: i16, month: i8, day: i8, time: i16, error: jiff::Error },
    #[error(transparent)]
    Csv(#[from] csv::Error),
    #[error(transparent)]
    TimeZone(#[from] jiff::Error),
}

const FLIGHTS_CSV_GZIP: &[u8] = include_bytes!("../../data/flights-2013-01.csv.gz");

/// A flight. Its JSON form is the record's value.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq)]
pub(crate) struct Flight {
    pub carrier: String,
    pub flight: u16,
    pub tailnum: Option<String>,
    pub origin: String,
    pub dest: String,
    /// Scheduled departure, in UTC.
    pub scheduled: Timestamp,
    /// Departure delay in minutes; `None` if the flight was cancelled.
    pub dep_delay: Option<i32>,
    /// Arrival delay in minutes; `None` if the flight never reached its destination.
    pub arr_delay: Option<i32>,
    /// Time in the air, in minutes.
    pub air_time: Option<u16>,
    /// Distance in miles.
    pub distance: u32,
}

impl Flight {
    /// The record's timestamp: the actual departure, or the scheduled one for a cancelled flight.
    pub(crate) fn departed_ms(&self) -> i64 {
        self.scheduled.as_millisecond() + i64::from(self.dep_delay.unwrap_or(0)) * 60_000
    }
}

/// A flight and its scheduled day in January.
#[derive(Clone, Debug)]
pub(crate) struct ScheduledFlight {
    pub day: i8,
    pub flight: Flight,
}

#[derive(Debug, Deserialize)]
struct Row {
    year: i16,
    month: i8,
    day: i8,
    /// HHMM as a number: 515 is 05:15.
    sched_dep_time: i16,
    dep_delay: Option<i32>,
    arr_delay: Option<i32>,
    carrier: String,
    flight: u16,
    tailnum: Option<String>,
    origin: String,
    dest: String,
    air_time: Option<u16>,
    distance: u32,
}

/// Reads all flights, in the order of the data set.
pub(crate) fn read_flights() -> Result<Vec<ScheduledFlight>, FlightDataError> {
    let new_york = TimeZone::get("America/New_York")?;
    let mut rows = csv::Reader::from_reader(GzDecoder::new(FLIGHTS_CSV_GZIP));
    rows.deserialize().map(|row| scheduled(row?, &new_york)).collect()
}

fn scheduled(row: Row, zone: &TimeZone) -> Result<ScheduledFlight, FlightDataError> {
    // The hour and the minute fit in an `i8`, since the HHMM value is below 2400.
    let [hour, minute] = [row.sched_dep_time / 100, row.sched_dep_time % 100].map(|part| part as i8);
    let local = civil::DateTime::new(row.year, row.month, row.day, hour, minute, 0, 0).map_err(|error| {
        FlightDataError::Departure { year: row.year, month: row.month, day: row.day, time: row.sched_dep_time, error }
    })?;
    let scheduled = zone.to_timestamp(local)?;
    let flight = Flight {
        carrier: row.carrier,
        flight: row.flight,
        tailnum: row.tailnum,
        origin: row.origin,
        dest: row.dest,
        scheduled,
        dep_delay: row.dep_delay,
        arr_delay: row.arr_delay,
        air_time: row.air_time,
        distance: row.distance,
    };
    Ok(ScheduledFlight { day: row.day, flight })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flight_is_loaded_with_its_actual_departure() {
        let flights = read_flights().unwrap();
        assert_eq!(flights.len(), 27_004);

        let first = &flights[0].flight;
        assert_eq!((first.carrier.as_str(), first.flight, first.dest.as_str()), ("UA", 1545, "IAH"));
        assert_eq!(first.scheduled.to_string(), "2013-01-01T10:15:00Z");
        assert_eq!(first.departed_ms() - first.scheduled.as_millisecond(), 2 * 60_000);

        let cancelled = flights.iter().filter(|row| row.flight.dep_delay.is_none());
        assert_eq!(cancelled.clone().count(), 521);
        assert!(cancelled.into_iter().all(|row| row.flight.departed_ms() == row.flight.scheduled.as_millisecond()));
    }

    #[test]
    fn the_data_set_is_not_in_the_order_of_departures() {
        let flights = read_flights().unwrap();
        let backwards = flights.windows(2).filter(|pair| pair[1].flight.departed_ms() < pair[0].flight.departed_ms());
        assert!(backwards.count() > 100);
    }
}
