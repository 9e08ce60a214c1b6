//! Hive-style partitions: a directory named `day=2024-03-01` is a column of the files below it.

use std::borrow::Cow;
use std::path::Path;

use leat_values::logical::LogicalType;

use super::super::{BadInput, InputWarning, SkippedRows, moment};
use super::Rows;
use super::block::{Block, Kind, Scalar};
use super::value::{Fields, Value};

/// How Hive, Spark and pyarrow name the partition of nulls, and how DuckDB used to.
const NULLS: [&str; 2] = ["__HIVE_DEFAULT_PARTITION__", "NULL"];

/// The names and values in the directories of a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Partition(Vec<(String, String)>);

impl Partition {
    /// Of two directories with the same column name, the inner one counts.
    pub(crate) fn of_file(path: &Path) -> Self {
        let mut directories = Vec::new();
        for directory in path.parent().into_iter().flatten() {
            match directory == ".." {
                true => _ = directories.pop(),
                false => directories.push(directory.to_string_lossy()),
            }
        }
        let mut columns: Vec<(String, String)> = Vec::new();
        for (name, value) in directories.iter().filter_map(|it| it.split_once('=')).filter(|it| !it.0.is_empty()) {
            let name = unescape(name);
            columns.retain(|(other, _)| *other != name);
            columns.push((name, unescape(value)));
        }
        Partition(columns)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// Appends the columns to each row that lacks them.
    pub(super) fn extend(&self, rows: Box<dyn Rows>) -> Box<dyn Rows> {
        if self.0.is_empty() {
            return rows;
        }
        let types = self.names().map(|name| rows.partition_type(name)).collect();
        Box::new(PartitionRows { rows, partition: self.clone(), types, conflict: None })
    }
}

struct PartitionRows {
    rows: Box<dyn Rows>,
    partition: Partition,
    /// What the file declares for each column of the partition.
    types: Vec<Option<LogicalType>>,
    /// The first value of the file that differs from its directory's.
    conflict: Option<BadInput>,
}

impl Rows for PartitionRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let Some((line, mut fields)) = self.rows.next()? else { return Ok(None) };
        for ((name, text), declared) in self.partition.0.iter().zip(&self.types) {
            let value = read_value(text, declared.as_ref());
            match fields.iter().position(|(other, _)| other.eq_ignore_ascii_case(name)) {
                None => fields.push((Cow::Borrowed(name.as_str()), value)),
                Some(index) if self.conflict.is_none() && fields[index].1.text() != value.text() => {
                    self.conflict = Some(conflict(line, name, text));
                }
                Some(_) => {}
            }
        }
        Ok(Some((line, fields)))
    }

    fn read_block(&mut self, block: &mut Block) -> Result<(), BadInput> {
        self.rows.read_block(block)?;
        if block.lines.is_empty() {
            return Ok(());
        }
        for ((name, text), declared) in self.partition.0.iter().zip(&self.types) {
            let value = read_value(text, declared.as_ref());
            let (kind, value_text) = value.as_scalar().expect("a directory's value is a scalar");
            let added = block.store(kind, value_text);
            let matches: Vec<_> =
                (0..block.names.len()).filter(|&at| block.names[at].eq_ignore_ascii_case(name)).collect();
            let mut cells = Vec::with_capacity(block.cells.len() + block.lines.len());
            for (index, &line) in block.lines.iter().enumerate() {
                let row = block.row(index);
                let own = matches.iter().map(|&at| row[at]).find(|cell| cell.kind != Kind::Absent);
                if self.conflict.as_ref().is_none_or(|first| line < first.line)
                    && own.is_some_and(|cell| block.value(cell).text() != value.text())
                {
                    self.conflict = Some(conflict(line, name, text));
                }
                cells.extend_from_slice(row);
                cells.push(if own.is_some() { Scalar::ABSENT } else { added });
            }
            block.cells = cells;
            block.names = block.names.iter().chain([name]).cloned().collect();
        }
        Ok(())
    }

    fn skip_formatting(&mut self, is_unused: &dyn Fn(&str) -> bool) {
        let partition = &self.partition;
        self.rows
            .skip_formatting(&|name| is_unused(name) && !partition.names().any(|it| it.eq_ignore_ascii_case(name)));
    }

    fn row_type(&self) -> Option<LogicalType> {
        self.rows.row_type()
    }

    fn describe(&self) -> String {
        self.rows.describe()
    }

    fn delimiter(&self) -> Option<u8> {
        self.rows.delimiter()
    }

    fn skipped(&self) -> SkippedRows {
        self.rows.skipped()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let mut warnings = self.rows.warnings();
        warnings.extend(self.conflict.clone().map(InputWarning::note));
        let columns = self.partition.0.iter().zip(&self.types);
        for ((name, _), _) in columns.filter(|((_, text), declared)| text == "NULL" && declared.is_none()) {
            warnings.push(InputWarning::note(
                BadInput::for_whole_input("the directory's NULL is read as null").column(name),
            ));
        }
        warnings
    }
}

fn conflict(line: u64, name: &str, text: &str) -> BadInput {
    BadInput::new(line, format!("the value in the file is loaded, and not its directory's `{text}`")).column(name)
}

/// Programs write these values, so only their canonical forms are anything but strings.
fn read_value<'a>(text: &'a str, declared: Option<&LogicalType>) -> Value<'a> {
    if declared == Some(&LogicalType::Double)
        && let Some(number) = text.parse::<f64>().ok().filter(|number| number.is_finite())
    {
        return Value::Number(Cow::Owned(format!("{number:?}")));
    }
    match text {
        _ if declared == Some(&LogicalType::String) && text != NULLS[0] => Value::Text(Cow::Borrowed(text)),
        _ if NULLS.contains(&text) => Value::Null,
        "true" | "false" => Value::Cell(text),
        _ if moment::is_iso(text) || (text.parse::<i64>().is_ok() && !text.starts_with('+')) => Value::Cell(text),
        _ => Value::Text(Cow::Borrowed(text)),
    }
}

/// Decodes escapes such as `%2F`, unless the result is not UTF-8.
fn unescape(text: &str) -> String {
    let (mut bytes, mut index) = (Vec::new(), 0);
    while let Some(&byte) = text.as_bytes().get(index) {
        let digits = text.get(index + 1..index + 3).filter(|digits| byte == b'%' && !digits.starts_with('+'));
        let escaped = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(escaped.unwrap_or(byte));
        index += if escaped.is_some() { 3 } else { 1 };
    }
    String::from_utf8(bytes).unwrap_or_else(|_| text.to_owned())
}
