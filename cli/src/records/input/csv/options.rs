//! The options that describe the layout of a CSV file, for `leat load` and `leat produce`.

/// The layout of a CSV file, as far as the user has specified it.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct CsvOptions {
    /// The column delimiter (csv) [default: detected from the header]
    #[arg(long, visible_alias = "delimiter", value_name = "CHAR", value_parser = delimiter)]
    pub csv_delimiter: Option<u8>,

    /// The character that quotes a cell, or none (csv) [default: "]
    #[arg(long, value_name = "CHAR", value_parser = quote)]
    pub quote: Option<Quote>,

    /// The first line is a row. The columns are named column0, column1 and so on (csv)
    #[arg(long)]
    pub no_header: bool,

    /// The column names of a file without a header (csv)
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub columns: Vec<String>,

    /// Skip this many lines at the start (csv) [default: titles and comments]
    #[arg(long, value_name = "N")]
    pub skip_lines: Option<u64>,

    /// Accept rows that lack their last cells, which become null (csv)
    #[arg(long)]
    pub pad_rows: bool,

    /// The delimiter that detection tries first, such as that of the file's extension.
    #[arg(skip)]
    pub likely_delimiter: Option<u8>,

    /// The user has made the comma the decimal mark, so it is the last delimiter to try.
    #[arg(skip)]
    pub has_decimal_comma: bool,

    /// The user has said that there is a header.
    #[arg(skip)]
    pub has_header: bool,

    /// The space in `[15/Jan/2013:08:00:00 -0500]` does not end a cell.
    #[arg(skip)]
    pub joins_log_times: bool,

    /// Whether rows with the wrong number of cells are skipped; `None` if the command cannot.
    #[arg(skip)]
    pub skips_bad_rows: Option<bool>,
}

/// The character that quotes a cell; `None` if cells are not quoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quote(Option<u8>);

impl CsvOptions {
    /// The name of an option that is set, if any.
    pub(crate) fn first_set(&self) -> Option<&'static str> {
        let options = [
            (self.csv_delimiter.is_some(), "csv-delimiter"),
            (self.quote.is_some(), "quote"),
            (self.no_header, "no-header"),
            (!self.columns.is_empty(), "columns"),
            (self.skip_lines.is_some(), "skip-lines"),
            (self.pad_rows, "pad-rows"),
        ];
        options.into_iter().find_map(|(is_set, name)| is_set.then_some(name))
    }

    /// Whether the user has said that there is no header.
    pub(super) fn starts_with_row(&self) -> bool {
        !self.has_header && (self.no_header || !self.columns.is_empty())
    }

    pub(super) fn quote(&self) -> Option<u8> {
        self.quote.map_or(Some(b'"'), |quote| quote.0)
    }
}

pub(crate) fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r') => Ok(*byte),
        _ => Err("must be one ASCII character other than a quote, or \\t".into()),
    }
}

pub(crate) fn quote(text: &str) -> Result<Quote, String> {
    match text.as_bytes() {
        b"none" | b"" => Ok(Quote(None)),
        [byte] if byte.is_ascii_punctuation() => Ok(Quote(Some(*byte))),
        _ => Err("must be one punctuation character, or none".into()),
    }
}

pub(crate) fn decimal(text: &str) -> Result<char, String> {
    match text {
        "." => Ok('.'),
        "," => Ok(','),
        _ => Err("must be . or ,".into()),
    }
}
