//! A JSON object that holds a whole table, as `DataFrame.to_json` of pandas writes it.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;

use serde_json::value::RawValue;

use super::super::json::{fields, non_finite};
use super::super::{moment, names, number, truncate};
use super::value::{Fields, Value};

/// How a JSON object holds a table. The names are those of pandas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Orient {
    /// Each member is a column: an object by the rows' labels, or an array.
    Columns,
    /// Each member is a row.
    Index,
    /// The members columns, index and data.
    Split,
}

/// The rows of such an object.
pub(super) struct Frame {
    /// The names of the columns, and last that of the labels.
    names: Vec<String>,
    /// Empty if the labels only count the rows.
    labels: Vec<String>,
    /// The column of each cell, and its place in the document.
    rows: Vec<Vec<(usize, Range<usize>)>>,
}

/// The members of an object, or the elements of an array by their positions.
fn entries(json: &[u8]) -> Option<Vec<(String, &RawValue)>> {
    if !json.starts_with(b"[") {
        return fields::members(json);
    }
    let elements: Vec<&RawValue> = serde_json::from_slice(json).ok()?;
    Some(elements.into_iter().enumerate().map(|(position, value)| (position.to_string(), value)).collect())
}

/// How `document` may hold a table, and whether that is certain: it is if every member is an object
/// whose names are the same integers or times. Those of a single member must start at 0.
pub(super) fn detect(document: &str) -> Option<(Orient, bool)> {
    let masked = non_finite::mask(document.as_bytes());
    let members = fields::members(&masked)?;
    let labels = |json: &RawValue| -> Option<Vec<String>> {
        Some(entries(json.get().as_bytes())?.into_iter().map(|(label, _)| label).collect())
    };
    let ((_, first), others) = members.split_first()?;
    let first_labels = labels(first).filter(|labels| !labels.is_empty())?;
    if others.iter().any(|(_, other)| labels(other).as_ref() != Some(&first_labels)) {
        return None;
    }
    let is_label = |name: &String| name.parse::<i64>().is_ok() || moment::is_iso(name);
    let is_certain = members.iter().all(|(_, it)| it.get().starts_with('{'))
        && first_labels.iter().all(is_label)
        && (!others.is_empty() || first_labels[0] == "0");
    let has_rows = !is_certain && members.iter().all(|(name, _)| is_label(name));
    (is_certain || !others.is_empty()).then_some((if has_rows { Orient::Index } else { Orient::Columns }, is_certain))
}

impl Frame {
    /// `document` is valid JSON, except for numbers that are not finite.
    pub(super) fn new(document: &str, orient: Orient) -> Result<Frame, String> {
        let masked = non_finite::mask(document.as_bytes());
        let members = fields::members(&masked).ok_or("--orient needs a JSON object")?;
        let member = |name: &str| entries(members.iter().find(|(it, _)| it == name)?.1.get().as_bytes());
        let outer = match orient {
            Orient::Split => member("data").ok_or("--orient split needs the array `data`")?,
            Orient::Columns | Orient::Index => members.clone(),
        };
        let (mut inner_names, mut positions) = (Vec::new(), HashMap::new());
        let mut rows: Vec<Vec<(usize, Range<usize>)>> = Vec::new();
        for (outer_index, (name, json)) in outer.iter().enumerate() {
            let not_nested = || format!("`{}` is neither an object nor an array, as --orient requires", truncate(name));
            // Labels can repeat, and are then matched by their order.
            let mut repeats: HashMap<String, usize> = HashMap::new();
            for (label, cell) in entries(json.get().as_bytes()).ok_or_else(not_nested)? {
                let repeat = *repeats.entry(label.clone()).and_modify(|count| *count += 1).or_default();
                let inner_index = *positions.entry((label, repeat)).or_insert_with_key(|(label, _)| {
                    inner_names.push(label.clone());
                    inner_names.len() - 1
                });
                let (row, column) =
                    if orient == Orient::Columns { (inner_index, outer_index) } else { (outer_index, inner_index) };
                rows.resize_with(rows.len().max(row + 1), Vec::new);
                let start = cell.get().as_ptr().addr() - masked.as_ptr().addr();
                let end = start + cell.get().len();
                // A masked word is longer than the zero that stands for it.
                let padding = masked[end..].iter().take_while(|&&byte| byte == b' ').count();
                rows[row].push((column, start..end + padding));
            }
        }
        let outer_names: Vec<_> = outer.into_iter().map(|(name, _)| name).collect();
        let (mut names, mut labels) =
            if orient == Orient::Columns { (outer_names, inner_names) } else { (inner_names, outer_names) };
        rows.resize_with(labels.len(), Vec::new);
        if orient == Orient::Split {
            for (texts, name) in [(&mut names, "columns"), (&mut labels, "index")] {
                for (text, (_, json)) in texts.iter_mut().zip(member(name).unwrap_or_default()) {
                    *text = fields::text(json.get()).unwrap_or_else(|| json.get().to_owned());
                }
            }
        }
        if labels.iter().enumerate().all(|(position, label)| *label == position.to_string()) {
            labels.clear();
        }
        names.push("index".to_owned());
        Ok(Frame { names: names::unique(&names), labels, rows })
    }

    pub(super) fn row_count(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn row<'a>(&'a self, index: usize, document: &'a str) -> Result<Fields<'a>, String> {
        let mut fields = Vec::new();
        if let Some((name, label)) = self.names.last().zip(self.labels.get(index)) {
            let text = Cow::Borrowed(label.as_str());
            let value = if number::is_json_decimal(label) { Value::Number(text) } else { Value::String(text) };
            fields.push((Cow::Borrowed(name.as_str()), value));
        }
        for (column, range) in &self.rows[index] {
            fields.push((Cow::Borrowed(self.names[*column].as_str()), Value::parse(&document[range.clone()])?));
        }
        Ok(fields)
    }
}
