//! Reads JSON objects in [lockstep](crate::lockstep), with the members that earlier records
//! had. Any member but the first may be absent.

use std::hint::cold_path;

use leat_json::number::ShortNumber;
use leat_json::{Prefix, Scanner, string};
use leat_values::expr::time;
use leat_values::value::Type;

use super::{DocumentReader, Form, ObjectReader, PADDING_BYTES, Prediction, ValueReader, Wrapping};
use crate::iso8601;
use crate::lockstep::{Cell, Cells, Input, Lane, padded_window};

/// The members that objects have had, in their order. Only the first has no comma in its prefix, and
/// no two have the same field.
#[derive(Debug, Default)]
pub(super) struct Members {
    list: Vec<Prediction>,
    /// Whether no prediction has changed since [`Members::learn`].
    pub(super) are_current: bool,
}

impl Members {
    fn learn(&mut self, predictions: &[Prediction]) {
        if std::mem::replace(&mut self.are_current, true) {
            return;
        }
        let Some((first, others)) = predictions.split_first() else { return };
        if self.list.is_empty() {
            self.list.push(*first);
        }
        let mut previous = 0;
        for new in others {
            let is_same = |it: &Prediction| it.field == new.field && (it.field.is_some() || it.prefix == new.prefix);
            if let Some(known) = self.list.iter().position(is_same) {
                previous = known;
            } else if self.list.len() < 2 * predictions.len() {
                previous += 1;
                self.list.insert(previous, *new);
            }
        }
    }
}

/// A lane at the start of a value.
#[derive(Clone, Copy)]
struct Token<'a> {
    lane: &'a Lane,
    /// The position of the value.
    at: u32,
    /// Padded with zeros at the end of the input.
    head: &'a [u8; 48],
    input: Input<'a>,
}

impl Token<'_> {
    /// The length of an ASCII string without escapes, less its quotes.
    #[inline(always)]
    fn string_len(self) -> Option<usize> {
        if self.head[0] != b'"' {
            return None;
        }
        match string::plain_len(self.head[1..].first_chunk()?) {
            len @ ..32 => (self.head[1 + len] == b'"').then_some(len),
            _ => Some(32 + string::long_string_len(self.input.0.get(self.at as usize + 33..)?)?),
        }
    }

    #[inline(always)]
    fn int(self) -> Option<(Cell, usize)> {
        ShortNumber::read(
            self.head,
            #[inline(always)]
            |number| number.int().map(Cell::Int),
        )
    }
}

/// The lanes before a member.
struct Member<'a> {
    input: Input<'a>,
    lanes: &'a mut Vec<Lane>,
    prefix: Prefix,
    is_first: bool,
}

impl Member<'_> {
    /// Passes the member in the lanes that have it. `read` returns the length of a value.
    #[inline(always)]
    fn each(self, mut read: impl FnMut(Token<'_>) -> Option<usize>) {
        let Member { input, lanes, prefix, is_first } = self;
        input.advance(
            lanes,
            #[inline(always)]
            move |lane, rest| {
                let padded;
                let window = if let Some(window) = rest.first_chunk() {
                    window
                } else {
                    padded = padded_window(rest);
                    &padded
                };
                if !prefix.starts(window) {
                    cold_path();
                    return (!is_first || window[0] == b'}').then_some(0);
                }
                let len = prefix.byte_count();
                let at = lane.at + len as u32;
                Some(len + read(Token { lane, at, head: window[len..].first_chunk()?, input })?)
            },
        );
    }

    /// Sets the cells of the values that `parse` accepts, and adds the other lanes to `unusual`.
    #[inline(always)]
    fn parse(
        self,
        cells: &mut Cells,
        unusual: &mut Vec<Lane>,
        mut parse: impl FnMut(Token<'_>) -> Option<(Cell, usize)>,
    ) {
        self.each(
            #[inline(always)]
            move |token| match parse(token) {
                Some((cell, len)) => {
                    cells.set(token.lane.index, cell);
                    Some(len)
                }
                None => {
                    cold_path();
                    skip_null(token, unusual)
                }
            },
        );
    }

    fn skip(self, unusual: &mut Vec<Lane>) {
        self.each(
            #[inline(always)]
            move |token| match token.head[0] {
                b'"' if let Some(len) = token.string_len() => Some(len + 2),
                ..=b'9' if let Some(((), len)) = ShortNumber::read(token.head, |_| Some(())) => Some(len),
                _ => {
                    cold_path();
                    skip_null(token, unusual)
                }
            },
        );
    }
}

/// Sets the lane aside unless it is at a null.
#[inline(always)]
fn skip_null(token: Token<'_>, others: &mut Vec<Lane>) -> Option<usize> {
    if token.head.starts_with(b"null") {
        return Some(4);
    }
    others.push(Lane { at: token.at, ..*token.lane });
    None
}

/// Advances each lane by what `read` consumes.
fn scan(input: Input<'_>, lanes: &mut Vec<Lane>, mut read: impl FnMut(&Lane, &mut Scanner<'_, '_>) -> Option<()>) {
    let mut unescaped = Vec::new();
    input.advance(lanes, |lane, rest| {
        let rest = rest.get(..lane.end.checked_sub(lane.at)? as usize + PADDING_BYTES).unwrap_or(rest);
        let mut scanner = Scanner { rest, unescaped: &mut unescaped };
        read(lane, &mut scanner)?;
        Some(rest.len() - scanner.rest.len())
    });
}

fn expect(input: Input<'_>, lanes: &mut Vec<Lane>, byte: u8) {
    input.advance(
        lanes,
        #[inline(always)]
        move |_, rest| {
            if rest.first() == Some(&byte) {
                return Some(1);
            }
            rest.iter().position(|&it| !is_whitespace(it)).filter(|&at| rest[at] == byte).map(|at| at + 1)
        },
    );
}

fn is_whitespace(byte: u8) -> bool {
    matches!(byte, b' ' | b'\n' | b'\t' | b'\r')
}

impl DocumentReader {
    /// `None` if documents are no objects.
    pub(in crate::row_decoder) fn read_lanes(
        &mut self,
        input: Input<'_>,
        lanes: &mut Vec<Lane>,
        columns: &mut [Cells],
    ) -> Option<()> {
        if matches!(self.wrapping, Wrapping::Never) {
            return None;
        }
        self.object.read_lanes(input, lanes, columns);
        for lane in lanes {
            while lane.at < lane.end && is_whitespace(input.0[lane.at as usize]) {
                lane.at += 1;
            }
        }
        Some(())
    }

    /// Makes [`DocumentReader::read_lanes`] expect only the members of the latest documents.
    pub(in crate::row_decoder) fn forget_members(&mut self) {
        self.object.forget_members();
    }
}

impl ObjectReader {
    fn read_lanes(&mut self, input: Input<'_>, lanes: &mut Vec<Lane>, columns: &mut [Cells]) {
        self.members.learn(&self.predictions);
        expect(input, lanes, b'{');
        let mut unusual = Vec::new();
        for (position, &Prediction { prefix, field }) in self.members.list.iter().enumerate() {
            let member = Member { input, lanes: &mut *lanes, prefix, is_first: position == 0 };
            let mut field = field.map(|index| &mut self.fields[index]);
            match &mut field {
                Some(field) => field.value.read_usual_lanes(member, &mut columns[field.slot], &mut unusual),
                None => member.skip(&mut unusual),
            }
            if unusual.is_empty() {
                continue;
            }
            match field {
                Some(field) => field.value.read_other_lanes(input, &mut unusual, &mut columns[field.slot]),
                None => scan(input, &mut unusual, |_, scanner| scanner.skip()),
            }
            lanes.append(&mut unusual);
        }
        expect(input, lanes, b'}');
    }

    fn forget_members(&mut self) {
        self.members = Members::default();
        for field in &mut self.fields {
            if let Form::Struct(object, _) = &mut field.value.form {
                object.forget_members();
            }
        }
    }
}

impl ValueReader {
    /// Reads nulls and plain scalars, and moves the lanes with other values to `others`.
    fn read_usual_lanes(&mut self, member: Member<'_>, cells: &mut Cells, others: &mut Vec<Lane>) {
        match &mut self.form {
            Form::Boolean => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| {
                    let is_true = token.head.starts_with(b"true");
                    (is_true | token.head.starts_with(b"false"))
                        .then_some((Cell::Bool(is_true), 5 - usize::from(is_true)))
                },
            ),
            Form::Int64 => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| token.int(),
            ),
            Form::Int32 => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| token.int().filter(|(cell, _)| matches!(*cell, Cell::Int(int) if i32::try_from(int).is_ok())),
            ),
            Form::Double => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| {
                    ShortNumber::read(
                        token.head,
                        #[inline(always)]
                        |number| number.double().map(Cell::Double),
                    )
                },
            ),
            Form::Decimal(reader) => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| {
                    ShortNumber::read(
                        token.head,
                        #[inline(always)]
                        |number| reader.cell(number.unscaled()?, number.scale() as u8),
                    )
                },
            ),
            Form::String => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| {
                    let len = token.string_len()?;
                    Some((Cell::String { start: token.at + 1, len: len as u32 }, len + 2))
                },
            ),
            Form::Date(has_numbers) => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| {
                    if token.head[0] != b'"' || token.head[11] != b'"' {
                        return token.int().filter(|_| *has_numbers);
                    }
                    Some((Cell::Int(iso8601::days(token.head[1..].first_chunk()?)?), 12))
                },
            ),
            Form::Timestamp(has_numbers, parser) => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| {
                    let Some(len) = token.string_len() else { return token.int().filter(|_| *has_numbers) };
                    let text = token.head[1..].get(..len)?;
                    let ms = parser.parse(text)?;
                    (!iso8601::has_more_digits(text, 3)).then_some((Cell::Int(ms), len + 2))
                },
            ),
            Form::TimestampMicros(parser) => member.parse(
                cells,
                others,
                #[inline(always)]
                |token| {
                    let text = token.head[1..].get(..token.string_len()?)?;
                    let micros = time::join_micros(parser.parse(text)?, time::micros_of_ms(text))?;
                    (!iso8601::has_more_digits(text, 6)).then_some((Cell::Int(micros), text.len() + 2))
                },
            ),
            Form::Array(_) | Form::Map(..) | Form::Struct(..) | Form::Other => {
                member.each(|token| skip_null(token, others))
            }
        }
    }

    fn read_other_lanes(&mut self, input: Input<'_>, lanes: &mut Vec<Lane>, cells: &mut Cells) {
        if let Form::Struct(object, spans) = &mut self.form {
            lanes.iter().for_each(|lane| cells.set(lane.index, Cell::Struct));
            Cells::reset(&mut cells.fields, spans.len(), lanes);
            object.read_lanes(input, lanes, &mut cells.fields);
        } else if never_warns(&self.data_type) {
            scan(input, lanes, |lane, scanner| cells.encode(lane.index, |out| self.read(scanner, out)));
        } else {
            lanes.clear();
        }
    }
}

/// Whether no value of the type can lose digits.
fn never_warns(data_type: &Type) -> bool {
    match data_type {
        Type::Array(item) => never_warns(item),
        Type::Map(key, item) => never_warns(key) && never_warns(item),
        Type::Struct(fields) => fields.iter().all(|(_, field)| never_warns(field)),
        _ => matches!(
            data_type,
            Type::Boolean | Type::Integer | Type::BigInt | Type::Double | Type::String | Type::Bytes
        ),
    }
}
