//! The log of an application: each entry is a row with `time`, `level` and `message`. Lines that do
//! not start like the first entry, such as those of a stack trace, continue the message above.

use std::borrow::Cow;
use std::ops::Range;

use super::super::moment::Moment;
use super::super::{BadInput, InputWarning, RECORD_BYTES_MAX};
use super::Rows;
use super::lines::LineRows;
use super::profile::ORDERS;
use super::value::{Fields, Value};
use crate::terminal::output::format_count;

/// The time and the level are among the first words of a line.
const WORDS_MAX: usize = 10;
const CLOCK_WORDS_MAX: usize = 5;
const LEVELS: [&str; 13] = [
    "TRACE", "DEBUG", "FINE", "INFO", "NOTICE", "LOG", "WARN", "WARNING", "ERROR", "SEVERE", "CRITICAL", "FATAL",
    "PANIC",
];

/// The parts of a line that starts an entry.
pub(super) struct Entry {
    /// The position of the word with the time of day.
    clock_word: usize,
    time: Range<usize>,
    pub(super) level: Option<&'static str>,
    message_start: usize,
}

fn has_clock(word: &str) -> bool {
    word.as_bytes().windows(7).any(|it| matches!(it, [b'0'..=b'9', b':', b'0'..=b'5', _, b':', b'0'..=b'6', _]))
}

fn unbracketed(text: &str) -> &str {
    text.trim_matches(['[', ']', '<', '>', '(', ')', ':', ',', '|'])
}

impl Entry {
    pub(super) fn parse(line: &str) -> Option<Entry> {
        let range_of = |part: &str| {
            let start = part.as_ptr().addr() - line.as_ptr().addr();
            start..start + part.len()
        };
        let words = line.split_ascii_whitespace().flat_map(|word| word.split_inclusive([']', '|']));
        let words: Vec<&str> = words.take(WORDS_MAX).collect();
        let clock_word = words.iter().take(CLOCK_WORDS_MAX).position(|word| has_clock(word))?;
        let level_of = |word: &str| LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(unbracketed(word)));
        let text =
            |first: usize, last: usize| unbracketed(&line[range_of(words[first]).start..range_of(words[last]).end]);
        let is_time = |text: &str| ORDERS.into_iter().any(|order| Moment::read(text, order).is_some());
        // An offset and a year can follow the time of day.
        let ends = (clock_word..words.len().min(clock_word + 3)).rev();
        let mut spans = (0..=clock_word).flat_map(|first| ends.clone().map(move |last| (first, last)));
        let after_level = usize::from(level_of(words[0]).is_some());
        let (first, last) =
            spans.find(|&(first, last)| is_time(text(first, last))).unwrap_or((after_level, clock_word));
        // Further on, a word such as "error" is part of the message.
        let level = words.iter().enumerate().find_map(|(index, word)| {
            let is_marked = index <= last + 1 || word.starts_with('[') || !word.contains(char::is_lowercase);
            level_of(word).filter(|_| is_marked).map(|level| (index, level))
        });
        let last_used = level.map(|(index, _)| index).filter(|index| *index == last + 1).unwrap_or(last);
        Some(Entry {
            clock_word,
            time: range_of(text(first, last)),
            level: level.map(|(_, level)| level),
            // Whatever else precedes the time is kept.
            message_start: if first > after_level { 0 } else { range_of(words[last_used]).end },
        })
    }
}

pub(super) struct LogRows {
    lines: LineRows,
    clock_word: Option<usize>,
    /// The number and the text of the line that starts the next row.
    next: Option<(u64, String, Option<Entry>)>,
    text: String,
    /// The first line that continues a message, and their number.
    continuations: Option<(u64, u64)>,
}

impl LogRows {
    pub(super) fn open(lines: LineRows) -> Result<Self, BadInput> {
        let mut rows = LogRows { lines, clock_word: None, next: None, text: String::new(), continuations: None };
        rows.read_line().map(|()| rows)
    }

    fn read_line(&mut self) -> Result<(), BadInput> {
        self.next = self.lines.read()?.map(|(number, line)| {
            let entry = Entry::parse(line).filter(|entry| {
                let is_like_first = *self.clock_word.get_or_insert(entry.clock_word) == entry.clock_word;
                entry.level.is_some() || (is_like_first && !line.starts_with([' ', '\t']))
            });
            (number, line.to_owned(), entry)
        });
        Ok(())
    }
}

impl Rows for LogRows {
    fn next(&mut self) -> Result<Option<(u64, Fields<'_>)>, BadInput> {
        let Some((number, text, entry)) = self.next.take() else { return Ok(None) };
        self.text = text;
        self.read_line()?;
        while let (Some(_), Some((line, text, None))) = (&entry, &self.next) {
            if self.text.len() + text.len() > RECORD_BYTES_MAX {
                return Err(BadInput::new(number, "the entry exceeds the limit of 100 MiB: use --input lines"));
            }
            self.text.extend(["\n", text.as_str()]);
            self.continuations.get_or_insert((*line, 0)).1 += 1;
            self.read_line()?;
        }
        let (entry, text) = (entry.as_ref(), self.text.as_str());
        let time = entry.map_or(Value::Null, |entry| Value::Cell(&text[entry.time.clone()]));
        let level = entry.and_then(|entry| entry.level).map_or(Value::Null, |level| Value::Text(level.into()));
        let message = Value::Text(text[entry.map_or(0, |entry| entry.message_start)..].trim_ascii().into());
        Ok(Some((
            number,
            ["time", "level", "message"].map(Cow::Borrowed).into_iter().zip([time, level, message]).collect(),
        )))
    }

    fn describe(&self) -> String {
        "log entries".to_owned()
    }

    fn warnings(&self) -> Vec<InputWarning> {
        let untimed = self.clock_word.is_none().then(|| BadInput::for_whole_input("no line starts with a time"));
        let continued = self.continuations.map(|(line, count)| {
            BadInput::new(line, format!("added {} without a time to the message above", format_count(count, "line")))
        });
        untimed.into_iter().chain(continued).map(InputWarning::note).collect()
    }
}
