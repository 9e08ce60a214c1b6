//! Converts the parameters of an import to the options of the readers, with the parsers of the
//! command line.

use clap::ValueEnum;
use jiff::tz::TimeZone;
use leat_broker::import::{ImportFormat, ImportParameters};

use crate::records::input::csv::options::{decimal, delimiter, quote};
use crate::records::input::table::{Orient, TableFormat, TableOptions, declared_type};
use crate::records::input::time::{self, TimeParser};
use crate::records::input::{CsvOptions, Format, Options, text};

fn parse<T>(name: &str, value: &Option<String>, parser: fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    value.as_deref().map(parser).transpose().map_err(|reason| format!("invalid parameter {name}: {reason}"))
}

pub(super) fn for_table(parameters: &ImportParameters) -> Result<TableOptions, String> {
    Ok(TableOptions {
        format: parameters.format.map(|format| match format {
            ImportFormat::Csv => TableFormat::Csv,
            ImportFormat::Tsv => TableFormat::Tsv,
            ImportFormat::Json => TableFormat::Json,
            ImportFormat::Jsonl | ImportFormat::Values | ImportFormat::Records => TableFormat::Jsonl,
            ImportFormat::Parquet => TableFormat::Parquet,
            ImportFormat::Xlsx => TableFormat::Xlsx,
            ImportFormat::Log => TableFormat::Log,
            ImportFormat::Lines | ImportFormat::Text => TableFormat::Lines,
        }),
        encoding: parse("encoding", &parameters.encoding, text::encoding)?,
        csv: CsvOptions {
            csv_delimiter: parse("delimiter", &parameters.delimiter, delimiter)?,
            quote: parse("quote", &parameters.quote, quote)?,
            no_header: parameters.header == Some(false),
            skip_lines: parameters.skip_lines.map(u64::from),
            pad_rows: parameters.pad_rows,
            ..CsvOptions::default()
        },
        header: parameters.header == Some(true),
        skips_bad_rows: parameters.skip_bad_rows,
        rows: parameters.rows.clone(),
        orient: parse("orient", &parameters.orient, |name| Orient::from_str(name, false))?,
        sheet: parameters.sheet.clone(),
        fills_merged: parameters.fill_merged,
        is_confined: true,
        decimal: parse("decimal", &parameters.decimal, decimal)?,
        all_strings: parameters.strings,
        nulls: parameters.null.iter().cloned().collect(),
        time_parser: TimeParser {
            format: parse("time_format", &parameters.time_format, time::format)?,
            zone: parse("time_zone", &parameters.time_zone, time::zone)?,
        },
        key: parameters.key.clone(),
        timestamp: parameters.timestamp.clone(),
        types: parse("type", &parameters.types, |list| {
            list.split(';').map(str::trim).filter(|it| !it.is_empty()).map(declared_type).collect::<Result<Vec<_>, _>>()
        })?
        .unwrap_or_default(),
        ..TableOptions::default()
    })
}

/// The options for CSV cells as strings, or for JSON documents as they are.
pub(super) fn for_values(
    parameters: &ImportParameters,
    table: TableOptions,
    format: Format,
) -> Result<Options, String> {
    let inapplicable = [
        ("type", parameters.types.is_some()),
        ("rows", parameters.rows.is_some()),
        ("orient", parameters.orient.is_some()),
        ("decimal", parameters.decimal.is_some()),
        ("null", parameters.null.is_some() && format == Format::Json),
        ("time_format", parameters.time_format.is_some() && parameters.timestamp.is_none()),
        ("time_zone", parameters.time_zone.is_some() && parameters.timestamp.is_none()),
    ];
    if let Some(name) = first_set(&inapplicable) {
        return Err(format!("{name} does not apply to values that are kept as they are, or that a schema encodes"));
    }
    let tab = (table.format == Some(TableFormat::Tsv)).then_some(b'\t');
    let csv_delimiter = table.csv.csv_delimiter.or(tab);
    Ok(Options {
        encoding: table.encoding,
        key: table.key,
        timestamp: table.timestamp,
        time_parser: TimeParser {
            format: table.time_parser.format,
            zone: table.time_parser.zone.or(Some(TimeZone::UTC)),
        },
        csv: CsvOptions {
            csv_delimiter,
            has_header: table.header,
            skips_bad_rows: Some(table.skips_bad_rows),
            ..table.csv
        },
        all_strings: true,
        null_text: parameters.null.clone(),
        ..Options::new(format)
    })
}

/// A parameter that is set although only rows with columns have a use for it.
pub(super) fn table_parameter(parameters: &ImportParameters) -> Option<&'static str> {
    first_set(&[
        ("key", parameters.key.is_some()),
        ("timestamp", parameters.timestamp.is_some()),
        ("delimiter", parameters.delimiter.is_some()),
        ("quote", parameters.quote.is_some()),
        ("header", parameters.header.is_some()),
        ("skip_lines", parameters.skip_lines.is_some()),
        ("pad_rows", parameters.pad_rows),
        ("rows", parameters.rows.is_some()),
        ("orient", parameters.orient.is_some()),
        ("sheet", parameters.sheet.is_some()),
        ("fill_merged", parameters.fill_merged),
        ("decimal", parameters.decimal.is_some()),
        ("type", parameters.types.is_some()),
        ("strings", parameters.strings),
        ("null", parameters.null.is_some()),
        ("time_format", parameters.time_format.is_some()),
        ("time_zone", parameters.time_zone.is_some()),
    ])
}

fn first_set(parameters: &[(&'static str, bool)]) -> Option<&'static str> {
    parameters.iter().find_map(|&(name, is_set)| is_set.then_some(name))
}
