//! Encodes JSON as binary fields in one pass, guided by the columns' types.
//!
//! A value in an unusual form, such as a number in quotes, is converted by the general reader.
//! `None` leaves the whole record to it: for an error, or for a name that occurs twice.

mod lockstep;

use std::ops::Range;

use leat_json::{Prefix, Scanner, number, plain_string, skip_plain};
use leat_plan::{ColumnOrigin, Source, TimestampFormat};
use leat_rows::codec::{
    Reader, arrange, put_bytes, put_first, put_len, put_tagged_int, put_tagged_len, put_value, set_count, tag,
};
use leat_values::expr::time;
use leat_values::value::Type;

use self::lockstep::Members;
use super::scalar::DecimalReader;
use super::{put_tagged_bytes, put_tagged_double};
use crate::iso8601::{self, TimestampParser};
use crate::{ReadOptions, WarningCounter, WarningKind, Warnings};

/// The number of members of an object whose names are remembered.
const PREDICTED_MEMBERS_MAX: usize = 256;

/// How far the scanner may run beyond a document. One that is not closed must not make it read the
/// rest of the batch.
const PADDING_BYTES: usize = 64;

/// Reads a key or a value.
#[derive(Debug)]
pub(super) struct DocumentReader {
    object: ObjectReader,
    wrapping: Wrapping,
    unescaped: Vec<u8>,
}

/// Whether the columns are the members of an object. Otherwise the document is the only column.
#[derive(Debug, Clone, Copy)]
enum Wrapping {
    Always,
    Optional,
    Never,
}

impl DocumentReader {
    /// A reader for these columns of the source.
    pub(super) fn new(
        source: &Source,
        columns: &[usize],
        is_key: bool,
        is_unwrapped: bool,
        warnings: &Warnings,
    ) -> DocumentReader {
        let columns = columns.iter().map(|&index| (index, &source.columns[index]));
        let wrapping = match columns.clone().map(|(_, it)| (&it.data_type, &it.origin)).collect::<Vec<_>>()[..] {
            [(Type::Struct(_) | Type::Map(..), _)] if is_unwrapped => Wrapping::Never,
            [(_, ColumnOrigin::Key(0) | ColumnOrigin::Value(0))] if is_key || is_unwrapped => Wrapping::Optional,
            _ => Wrapping::Always,
        };
        let fields = columns.map(|(slot, column)| (slot, &column.name, &column.data_type));
        let object = ObjectReader::new(source, fields, &|name| warnings.counter(WarningKind::DroppedDigits, name));
        DocumentReader { object, wrapping, unescaped: Vec::new() }
    }

    /// False if the columns had every member of every document so far.
    pub(super) fn may_skip(&self) -> bool {
        self.object.may_skip
    }

    /// Reads a document from the first `len` bytes of `padded`; it is faster if more follow. Appends
    /// the columns to `out`, and sets their spans, which must be empty.
    #[inline]
    pub(super) fn read(
        &mut self,
        (padded, len): (&[u8], usize),
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Option<()> {
        let padded = padded.get(..len + PADDING_BYTES).unwrap_or(padded);
        let scanner = &mut Scanner { rest: padded, unescaped: &mut self.unescaped };
        match (self.wrapping, scanner.peek()?) {
            (Wrapping::Always, _) | (Wrapping::Optional, b'{') => self.object.read(scanner, out, spans)?,
            (Wrapping::Optional | Wrapping::Never, _) => self.object.fields.first_mut()?.read(scanner, out, spans)?,
        }
        // This also fails if any of the padding was consumed.
        let trailing = padded.get(padded.len() - scanner.rest.len()..len)?;
        trailing.iter().all(|byte| matches!(byte, b' ' | b'\n' | b'\t' | b'\r')).then_some(())
    }
}

/// Reads some members of an object, and skips the others.
#[derive(Debug)]
struct ObjectReader {
    fields: Vec<FieldReader>,
    ignore_case: bool,
    /// The members of earlier objects, by position. A producer mostly writes the same ones in the
    /// same order, so one comparison replaces scanning and looking up a name.
    predictions: Vec<Prediction>,
    /// Whether a field is nested, or any object so far had a member without a field.
    may_skip: bool,
    members: Members,
}

#[derive(Debug)]
struct FieldReader {
    name: String,
    /// The index of the field's span.
    slot: usize,
    value: ValueReader,
}

#[derive(Debug, Clone, Copy)]
struct Prediction {
    /// The text from the end of the previous value to the start of this one, such as `,"name":`.
    prefix: Prefix,
    field: Option<usize>,
}

impl ObjectReader {
    fn new<'a>(
        source: &Source,
        fields: impl Iterator<Item = (usize, &'a String, &'a Type)>,
        dropped_digits: &dyn Fn(&str) -> WarningCounter,
    ) -> ObjectReader {
        let field = |(slot, name, data_type): (usize, &String, &Type)| FieldReader {
            name: name.clone(),
            slot,
            value: ValueReader::new(source, data_type, dropped_digits(name)),
        };
        let fields: Vec<FieldReader> = fields.map(field).collect();
        let may_skip =
            fields.iter().any(|it| matches!(it.value.data_type, Type::Struct(_) | Type::Map(..) | Type::Array(_)));
        ObjectReader {
            fields,
            ignore_case: source.case_insensitive_fields,
            predictions: Vec::new(),
            may_skip,
            members: Members::default(),
        }
    }

    /// Appends the fields to `out` in the order in which they occur, and sets their spans.
    fn read(&mut self, scanner: &mut Scanner<'_, '_>, out: &mut Vec<u8>, spans: &mut [Range<usize>]) -> Option<()> {
        scanner.expect(b'{')?;
        let position = self.read_predicted(scanner, out, spans)?;
        scanner.literal(b"}").or_else(|| self.read_rest(position, scanner, out, spans))
    }

    /// Reads the members from a position on, and the closing brace.
    #[inline(never)]
    fn read_rest(
        &mut self,
        mut position: usize,
        scanner: &mut Scanner<'_, '_>,
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Option<()> {
        while !scanner.take(b'}') {
            let predicted = self.predictions.get(position);
            let field = match predicted.and_then(|it| Some((it.prefix.strip_from(scanner.rest)?, it.field))) {
                Some((rest, field)) => {
                    scanner.rest = rest;
                    field
                }
                None => self.read_name(position, scanner)?,
            };
            match field {
                Some(index) => self.fields[index].read(scanner, out, spans)?,
                None => scanner.skip()?,
            }
            position += 1;
        }
        Some(())
    }

    /// Reads the first members for as long as they are as predicted, and returns their number.
    #[inline(always)]
    fn read_predicted(
        &mut self,
        scanner: &mut Scanner<'_, '_>,
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Option<usize> {
        let (mut rest, mut count) = (scanner.rest, 0);
        for prediction in &self.predictions {
            let Some(value) = prediction.prefix.strip_from(rest) else { break };
            count += 1;
            rest = match prediction.field {
                Some(index) => self.fields[index].read_from(value, scanner, out, spans)?,
                None if let Some(after) = skip_plain(value) => after,
                None => {
                    scanner.rest = value;
                    scanner.skip()?;
                    scanner.rest
                }
            };
        }
        scanner.rest = rest;
        Some(count)
    }

    /// Reads up to a member's value, and returns the index of its field, if it has one.
    #[inline(never)]
    fn read_name(&mut self, position: usize, scanner: &mut Scanner<'_, '_>) -> Option<Option<usize>> {
        let start = scanner.rest;
        if position > 0 {
            scanner.expect(b',')?;
        }
        let name = scanner.string()?;
        let names = || self.fields.iter().map(|field| field.name.as_bytes());
        let mut field = names().position(|other| other == name);
        if field.is_none() && self.ignore_case {
            field = names().position(|other| other.eq_ignore_ascii_case(name));
        }
        self.members.are_current = false;
        self.may_skip |= field.is_none();
        scanner.expect(b':')?;
        scanner.peek()?;
        let prediction = Prediction { prefix: Prefix::new(scanner.since(start)), field };
        match self.predictions.get_mut(position) {
            Some(earlier) => *earlier = prediction,
            None if position < PREDICTED_MEMBERS_MAX => self.predictions.push(prediction),
            None => {}
        }
        Some(field)
    }
}

impl FieldReader {
    #[inline(never)]
    fn read(&mut self, scanner: &mut Scanner<'_, '_>, out: &mut Vec<u8>, spans: &mut [Range<usize>]) -> Option<()> {
        scanner.rest = self.read_from(scanner.rest, scanner, out, spans)?;
        Some(())
    }

    /// See [`ValueReader::read_from`].
    #[inline(always)]
    fn read_from<'a>(
        &mut self,
        text: &'a [u8],
        scanner: &mut Scanner<'a, '_>,
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Option<&'a [u8]> {
        let start = out.len();
        let rest = self.value.read_from(text, scanner, out)?;
        let span = spans.get_mut(self.slot).filter(|span| span.start == span.end)?;
        *span = start..out.len();
        Some(rest)
    }
}

/// Reads the values of one type.
#[derive(Debug)]
struct ValueReader {
    form: Form,
    data_type: Type,
    options: ReadOptions,
    ignore_case: bool,
    dropped_digits: WarningCounter,
}

/// The form in which a type usually occurs. The ranges are buffers for the spans of the items.
#[derive(Debug)]
#[repr(u8)]
enum Form {
    Boolean,
    Int32,
    Int64,
    Double,
    Decimal(DecimalReader),
    String,
    /// A string in ISO 8601 or, with `true`, also a number.
    Timestamp(bool, TimestampParser),
    /// A string in ISO 8601.
    TimestampMicros(TimestampParser),
    /// Like `Timestamp`.
    Date(bool),
    Array(Box<ValueReader>),
    /// A map with string keys.
    Map(Box<ValueReader>, Vec<Range<usize>>),
    Struct(ObjectReader, Vec<Range<usize>>),
    Other,
}

impl ValueReader {
    fn new(source: &Source, data_type: &Type, dropped_digits: WarningCounter) -> ValueReader {
        let has_numbers = source.timestamps == TimestampFormat::Number;
        let form = match (data_type, source.timestamps) {
            (Type::Timestamp, _) if source.lossless_json => Form::Timestamp(has_numbers, TimestampParser::new()),
            (Type::TimestampMicros, _) => Form::TimestampMicros(TimestampParser::new()),
            (Type::Date, _) if source.lossless_json => Form::Date(has_numbers),
            (Type::Boolean, _) => Form::Boolean,
            (Type::Integer, _) => Form::Int32,
            (Type::BigInt, _) | (Type::Timestamp | Type::Date | Type::Time, TimestampFormat::Number) => Form::Int64,
            (Type::Double, _) => Form::Double,
            (Type::Decimal(precision, scale), _) => Form::Decimal(DecimalReader::new(*precision, *scale)),
            (Type::String, _) => Form::String,
            (Type::Array(item), _) => Form::Array(Box::new(ValueReader::new(source, item, dropped_digits.clone()))),
            (Type::Map(key, item), _) if **key == Type::String => {
                Form::Map(Box::new(ValueReader::new(source, item, dropped_digits.clone())), Vec::new())
            }
            (Type::Struct(fields), _) => {
                let slots = fields.iter().enumerate().map(|(slot, (name, data_type))| (slot, name, data_type));
                Form::Struct(ObjectReader::new(source, slots, &|_| dropped_digits.clone()), vec![0..0; fields.len()])
            }
            _ => Form::Other,
        };
        let (options, ignore_case) = (ReadOptions::new(source), source.case_insensitive_fields);
        ValueReader { form, data_type: data_type.clone(), options, ignore_case, dropped_digits }
    }

    #[inline(always)]
    fn read(&mut self, scanner: &mut Scanner<'_, '_>, out: &mut Vec<u8>) -> Option<()> {
        scanner.rest = self.read_from(scanner.rest, scanner, out)?;
        Some(())
    }

    /// Reads the value at the start of `text`, and returns the rest. The scanner is only for unusual
    /// values, and has no defined position afterwards.
    #[inline(always)]
    fn read_from<'a>(&mut self, text: &'a [u8], scanner: &mut Scanner<'a, '_>, out: &mut Vec<u8>) -> Option<&'a [u8]> {
        if let Some(rest) = self.read_plain(text, out) {
            return Some(rest);
        }
        if let Some(rest) = text.strip_prefix(b"null") {
            out.push(tag::NULL);
            return Some(rest);
        }
        scanner.rest = text;
        match (&mut self.form, text) {
            (Form::Struct(object, spans), [b'{', ..]) => read_struct(object, spans, scanner, out)?,
            _ => self.read_any(scanner, out)?,
        }
        Some(scanner.rest)
    }

    /// Writes nothing if it returns `None`.
    #[inline(always)]
    fn read_plain<'a>(&mut self, text: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
        let (int, rest) = match &mut self.form {
            Form::Int64 => number::whole(number::int(text)?)?,
            Form::Int32 => number::whole(number::int(text)?).filter(|(int, _)| i32::try_from(*int).is_ok())?,
            Form::Timestamp(_, parser) => {
                let (string, rest) = plain_string(text)?;
                let ms = parser.parse(string)?;
                if iso8601::has_more_digits(string, 3) {
                    self.dropped_digits.raise();
                }
                (ms, rest)
            }
            Form::TimestampMicros(parser) => {
                let (string, rest) = plain_string(text)?;
                let micros = time::join_micros(parser.parse(string)?, time::micros_of_ms(string))?;
                if iso8601::has_more_digits(string, 6) {
                    self.dropped_digits.raise();
                }
                (micros, rest)
            }
            Form::Date(_) => {
                let (string, rest) = plain_string(text)?;
                (iso8601::date(string)?, rest)
            }
            Form::Decimal(reader) => return reader.read(text, out),
            Form::Double => {
                let (double, rest) = number::whole(number::double(text)?)?;
                put_tagged_double(out, double);
                return Some(rest);
            }
            Form::String => {
                let (string, rest) = plain_string(text)?;
                put_tagged_len(out, tag::STRING, string.len());
                put_first(out, &text[1..], string.len());
                return Some(rest);
            }
            _ => return None,
        };
        put_tagged_int(out, int);
        Some(rest)
    }

    #[inline(never)]
    fn read_any(&mut self, scanner: &mut Scanner<'_, '_>, out: &mut Vec<u8>) -> Option<()> {
        let (first_byte, start) = (scanner.peek()?, scanner.rest);
        // An arm that gives `None` has written nothing.
        let scalar = match (&mut self.form, first_byte) {
            (_, b'n') => scanner.literal(b"null").map(|()| out.push(tag::NULL)),
            (Form::Boolean, b't') => scanner.literal(b"true").map(|()| out.push(tag::TRUE)),
            (Form::Boolean, b'f') => scanner.literal(b"false").map(|()| out.push(tag::FALSE)),
            (Form::Int32, _) => scanner.int32().map(|int| put_tagged_int(out, int)),
            (Form::Timestamp(..), b'"') => {
                let string = scanner.string().filter(|string| !iso8601::has_more_digits(string, 3));
                string.and_then(iso8601::timestamp).map(|ms| put_tagged_int(out, ms))
            }
            (Form::Date(_), b'"') => scanner.string().and_then(iso8601::date).map(|days| put_tagged_int(out, days)),
            (Form::Int64 | Form::Timestamp(true, _) | Form::Date(true), _) => {
                scanner.int().map(|int| put_tagged_int(out, int))
            }
            (Form::Double, _) => scanner.double().map(|double| put_tagged_double(out, double)),
            (Form::Decimal(reader), _) => reader.read(start, out).map(|rest| scanner.rest = rest),
            (Form::String, b'"') => scanner.string().map(|text| put_tagged_bytes(out, tag::STRING, text)),
            (Form::String, _) if self.options.lossless => {
                scanner.plain_number().map(|number| put_tagged_bytes(out, tag::STRING, number))
            }
            (Form::Array(item), b'[') => return read_array(item, scanner, out),
            (Form::Map(item, entries), b'{') => return read_map(item, entries, scanner, out),
            (Form::Struct(object, spans), b'{') => return read_struct(object, spans, scanner, out),
            _ => None,
        };
        scalar.or_else(|| {
            scanner.rest = start;
            self.read_unusual(scanner, out)
        })
    }

    #[inline(never)]
    fn read_unusual(&self, scanner: &mut Scanner<'_, '_>, out: &mut Vec<u8>) -> Option<()> {
        let start = scanner.rest;
        scanner.skip()?;
        put_value(
            out,
            &crate::read_json_value(
                scanner.since(start),
                &self.data_type,
                self.options,
                self.ignore_case,
                Some(&self.dropped_digits),
            )?,
        );
        Some(())
    }
}

#[inline(never)]
fn read_array(item: &mut ValueReader, scanner: &mut Scanner<'_, '_>, out: &mut Vec<u8>) -> Option<()> {
    scanner.expect(b'[')?;
    out.extend_from_slice(&[tag::ARRAY, 0]);
    let (start, mut count) = (out.len(), 0);
    while scanner.next_item(count == 0, b']')? {
        item.read(scanner, out)?;
        count += 1;
    }
    set_count(out, start, count);
    Some(())
}

#[inline(never)]
fn read_map(
    item: &mut ValueReader,
    entries: &mut Vec<Range<usize>>,
    scanner: &mut Scanner<'_, '_>,
    out: &mut Vec<u8>,
) -> Option<()> {
    scanner.expect(b'{')?;
    out.extend_from_slice(&[tag::MAP, 0]);
    let start = out.len();
    entries.clear();
    while scanner.next_item(entries.is_empty(), b'}')? {
        let entry_start = out.len();
        put_bytes(out, scanner.string()?);
        scanner.expect(b':')?;
        item.read(scanner, out)?;
        entries.push(entry_start..out.len());
    }
    let key = |entry: &Range<usize>| Reader::new(&out[entry.clone()]).bytes().unwrap_or_default();
    entries.sort_unstable_by(|a, b| key(a).cmp(key(b)));
    if entries.windows(2).any(|pair| key(&pair[0]) == key(&pair[1])) {
        return None;
    }
    arrange(out, start, entries);
    set_count(out, start, entries.len());
    Some(())
}

#[inline(never)]
fn read_struct(
    object: &mut ObjectReader,
    spans: &mut [Range<usize>],
    scanner: &mut Scanner<'_, '_>,
    out: &mut Vec<u8>,
) -> Option<()> {
    out.push(tag::STRUCT);
    put_len(out, spans.len());
    let start = out.len();
    spans.fill(0..0);
    object.read(scanner, out, spans)?;
    arrange(out, start, spans);
    Some(())
}
