//! The demo's output: tables, or one JSON object with the same figures.

use std::fmt::Display;
use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::demo::ReplayResult;
use crate::demo::produce::ProduceStats;
use crate::demo::windows::WindowQueryReport;
use crate::terminal::error::Result;
use crate::terminal::instant;
use crate::terminal::output::{Out, format_thousands};
use crate::terminal::table::{Cell, Table, TableOptions, number};

/// All results and timings of the demo. Each `ReplayResult` field is named after the position that
/// its replay starts from.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) replay_start_time: &'static str,
    pub(crate) last_count: u64,
    pub(crate) live_day: i8,
    pub(crate) produced: ProduceStats,
    pub(crate) earliest: ReplayResult,
    pub(crate) latest: ReplayResult,
    pub(crate) from_timestamp: ReplayResult,
    pub(crate) last_records: ReplayResult,
    pub(crate) windows: WindowQueryReport,
    /// From the call that starts the broker until it accepted clients.
    pub(crate) startup_time: Duration,
    /// From the start of the demo until the broker has stopped.
    pub(crate) total_time: Duration,
}

impl Report {
    /// Writes the tables.
    pub(crate) fn write(&self, out: &mut Out, table_options: TableOptions) -> Result<()> {
        out.line(format_args!(
            "27,004 flights scheduled to leave New York in January 2013. The key is the\n\
             carrier, the timestamp the actual departure. The broker was ready after {}, and\n\
             the whole demo took {}.\n",
            format_duration(self.startup_time),
            format_duration(self.total_time)
        ))?;
        self.write_replays(out, table_options)?;
        out.line("")?;
        self.write_partitions(out, table_options)?;
        out.line("")?;
        self.write_windows(out, table_options)
    }

    /// Writes one row per airport.
    fn write_windows(&self, out: &mut Out, table_options: TableOptions) -> Result<()> {
        let departures = &self.windows.departures;
        out.line(format_args!(
            "SQL counted the departures by airport and hour: {} windows, and {} flights\n\
             that arrived after the grace period. The results matched the reference totals,\n\
             also when recomputed and after a restart. The last windows were emitted\n\
             {} after the last flight.",
            format_thousands(departures.hours.len() as i64),
            format_thousands(i128::from(departures.late)),
            format_duration(self.windows.close_latency),
        ))?;
        let mut table = Table::framed(&["origin", "windows", "flights", "most in an hour", "longest delay, minutes"]);
        let mut origins: Vec<&str> = departures.hours.keys().map(|(origin, _)| origin.as_str()).collect();
        origins.dedup();
        for origin in origins {
            let hours = || {
                departures.hours.iter().filter(|((window_origin, _), _)| window_origin == origin).map(|(_, hour)| hour)
            };
            table.add_row(vec![
                Cell::new(origin),
                number(hours().count()),
                number(format_thousands(hours().map(|hour| hour.flights).sum::<i64>())),
                number(hours().map(|hour| hour.flights).max().unwrap_or(0)),
                number(hours().filter_map(|hour| hour.worst_delay).max().unwrap_or(0)),
            ]);
        }
        out.table(table, table_options)
    }

    fn write_replays(&self, out: &mut Out, table_options: TableOptions) -> Result<()> {
        let mut table =
            Table::framed(&["", "records", "carriers", "cancelled", "miles", "first after", "all after", "records/s"]);
        table = table.optional(&["carriers", "cancelled", "miles"]);
        let produced = &self.produced;
        let mut row = vec![Cell::new("produced, acks=all"), number(format_thousands(produced.records))];
        row.extend(["", "", "", ""].map(Cell::new));
        row.extend(throughput_cells(produced.records, produced.elapsed));
        table.add_row(row);
        table.add_row(replay_row("from earliest", &self.earliest));
        table.add_row(replay_row(format_args!("from latest: {} January, live", self.live_day), &self.latest));
        table.add_row(replay_row(format_args!("from {}", self.replay_start_time), &self.from_timestamp));
        table.add_row(replay_row(format_args!("last {} of each partition", self.last_count), &self.last_records));
        out.table(table, table_options)
    }

    fn write_partitions(&self, out: &mut Out, table_options: TableOptions) -> Result<()> {
        let offset_header = format!("offset at {}", self.replay_start_time);
        let mut table = Table::framed(&[
            "partition",
            "carriers",
            "records",
            "out of order",
            "first departure",
            "last departure",
            &offset_header,
        ]);
        table = table.optional(&["first departure", "last departure"]);
        for (partition, (result, start)) in
            self.earliest.partitions.iter().zip(&self.from_timestamp.start_offsets).enumerate()
        {
            let carriers: Vec<_> = result.sums.carriers.keys().map(String::as_str).collect();
            table.add_row(vec![
                number(partition),
                Cell::new(carriers.join(" ")),
                number(format_thousands(result.sums.records)),
                number(format_thousands(result.out_of_order)),
                Cell::new(instant::format_iso(result.min_timestamp)),
                Cell::new(instant::format_iso(result.max_timestamp)),
                number(start),
            ]);
        }
        out.table(table, table_options)
    }

    /// The contents of `cli/data/flights-2013-01.totals.json`, plus timings.
    pub(crate) fn to_json(&self) -> Value {
        let partitions: Vec<_> = self
            .earliest
            .partitions
            .iter()
            .zip(&self.from_timestamp.start_offsets)
            .map(|(sums, start)| {
                let mut value = json!(sums);
                value["offset_at_instant"] = json!(start);
                value
            })
            .collect();
        let result = [
            ("earliest", &self.earliest),
            ("latest", &self.latest),
            ("instant_and_after", &self.from_timestamp),
            ("last_of_each", &self.last_records),
        ];
        let mut report = Map::new();
        report.insert("last".into(), json!(self.last_count));
        report.insert("live_day".into(), json!(self.live_day));
        for (name, result) in result {
            report.insert(name.into(), json!(result.totals));
        }
        report.insert("partitions".into(), json!(partitions));
        let departures = &self.windows.departures;
        let flights_total: i64 = departures.hours.values().map(|hour| hour.flights).sum();
        let windows = json!({ "count": departures.hours.len(), "flights": flights_total, "late": departures.late });
        report.insert("windows".into(), windows);
        let mut seconds = Map::new();
        seconds.insert("ready".into(), json!(self.startup_time.as_secs_f64()));
        seconds.insert("produce".into(), json!(self.produced.elapsed.as_secs_f64()));
        for (name, result) in result {
            seconds.insert(name.into(), json!(result.elapsed.as_secs_f64()));
        }
        seconds.insert("windows_closed".into(), json!(self.windows.close_latency.as_secs_f64()));
        seconds.insert("windows_again".into(), json!(self.windows.recompute_time.as_secs_f64()));
        seconds.insert("whole".into(), json!(self.total_time.as_secs_f64()));
        report.insert("seconds".into(), Value::Object(seconds));
        Value::Object(report)
    }
}

fn replay_row(label: impl Display, result: &ReplayResult) -> Vec<Cell> {
    let sums = &result.totals;
    let mut row = vec![
        Cell::new(label),
        number(format_thousands(sums.records)),
        number(sums.carriers.len()),
        number(format_thousands(sums.cancelled)),
        number(format_thousands(sums.miles)),
        number(format_duration(result.time_to_first_record)),
    ];
    row.extend(throughput_cells(sums.records, result.elapsed));
    row
}

/// Cells for the elapsed time and records per second.
fn throughput_cells(records: u64, elapsed: Duration) -> [Cell; 2] {
    let seconds = elapsed.as_secs_f64().max(1e-9);
    [number(format_duration(elapsed)), number(format_thousands((records as f64 / seconds) as i64))]
}

fn format_duration(time: Duration) -> String {
    match time.as_secs_f64() {
        seconds if seconds >= 1.0 => format!("{seconds:.2} s"),
        seconds => format!("{:.1} ms", seconds * 1e3),
    }
}
