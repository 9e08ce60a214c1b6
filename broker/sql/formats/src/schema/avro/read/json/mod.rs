//! Reads a value of any type as JSON text, with the fields, names and defaults of the reader's
//! schema. Scalars are written as the registry writes them.

mod compile;

use std::io::Write as _;
use std::ops::Range;

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_json::write_string;
use leat_plan::TimestampFormat;
use leat_rows::codec::{arrange, set_count, tag};
use leat_schema::InvalidPayload;
use leat_schema::avro::LogicalType;
use leat_schema::avro::binary::{Cursor, Malformed};
use leat_schema::limits::DEPTH_MAX;
use leat_values::logical::widen_float;
use leat_values::value::{Type, Value};

pub(super) use self::compile::Records;
use super::scalar::{self, Symbol};
use super::skip::{Skip, Skipper};
use super::{Absent, check_size};
use crate::encode::write_json;
use crate::schema::connect;

/// A decimal with more digits is quoted, because parsers would round it.
const DOUBLE_EXACT_DIGITS: usize = 15;

#[derive(Debug)]
pub(super) struct JsonReader {
    root: Shape,
    /// The spans of the members of all objects that are being read.
    spans: Vec<Range<usize>>,
}

#[derive(Debug)]
enum Shape {
    Null,
    Boolean,
    Integer(Option<LogicalType>),
    IntegerToDouble,
    Float {
        is_promoted: bool,
    },
    Double,
    String,
    /// A bytes, or a fixed of this size.
    Bytes(Option<usize>),
    /// Like `Bytes`, with the scale.
    Decimal(Option<usize>, i32),
    Uuid,
    Enum(Vec<Symbol>),
    Union(Vec<Shape>),
    /// An array, or with `true` a map.
    Blocks(bool, Box<Shape>),
    /// An index in [`Skipper::objects`], and the name of its branch if that is shown.
    Object(usize, Option<String>),
}

#[derive(Debug)]
pub(super) struct Object {
    /// For each of the writer's fields, the members that it becomes, and how to skip it otherwise.
    fields: Vec<(Vec<Member>, Skip)>,
    /// The other members, each with its prefix.
    absent: Absent,
    len: usize,
}

#[derive(Debug)]
struct Member {
    position: usize,
    /// The name and a colon, after a comma unless it is the first.
    prefix: Vec<u8>,
    shape: Shape,
}

struct Printer<'a> {
    objects: &'a [Object],
    skipper: &'a Skipper,
    spans: &'a mut Vec<Range<usize>>,
    out: &'a mut Vec<u8>,
    start: usize,
}

impl JsonReader {
    #[inline(never)]
    pub(super) fn read(
        &mut self,
        cursor: &mut Cursor<'_>,
        skipper: &Skipper,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        out.extend_from_slice(&[tag::STRING, 0]);
        let start = out.len();
        self.spans.clear();
        Printer { objects: &skipper.objects, skipper, spans: &mut self.spans, out, start }
            .value(&self.root, cursor, 0)?;
        let len = out.len() - start;
        set_count(out, start, len);
        Ok(())
    }
}

impl Printer<'_> {
    fn value(&mut self, shape: &Shape, cursor: &mut Cursor<'_>, depth: usize) -> Result<(), InvalidPayload> {
        if depth > DEPTH_MAX {
            return Err(Malformed::TooDeep.into());
        }
        check_size(self.out.len() - self.start)?;
        let objects = self.objects;
        match if let Shape::Union(branches) = shape { cursor.select(branches)? } else { shape } {
            Shape::Blocks(has_keys, item) => self.items(*has_keys, item, cursor, depth),
            Shape::Object(index, None) => self.object(&objects[*index], cursor, depth),
            Shape::Object(index, Some(name)) => {
                self.out.push(b'{');
                put_name(name, self.out);
                self.object(&objects[*index], cursor, depth).map(|()| self.out.push(b'}'))
            }
            scalar => put_scalar(scalar, cursor, self.out),
        }
    }

    fn items(
        &mut self,
        has_keys: bool,
        item: &Shape,
        cursor: &mut Cursor<'_>,
        depth: usize,
    ) -> Result<(), InvalidPayload> {
        self.out.push(if has_keys { b'{' } else { b'[' });
        let start = self.out.len();
        while let count @ 1.. = cursor.block()? {
            for _ in 0..count {
                if self.out.len() > start {
                    self.out.push(b',');
                }
                if has_keys {
                    put_name(cursor.string()?, self.out);
                }
                self.value(item, cursor, depth + 1)?;
            }
        }
        self.out.push(if has_keys { b'}' } else { b']' });
        Ok(())
    }

    fn object(&mut self, object: &Object, cursor: &mut Cursor<'_>, depth: usize) -> Result<(), InvalidPayload> {
        cursor.count_values(object.fields.len() as u64)?;
        self.out.push(b'{');
        let (start, first_span) = (self.out.len(), self.spans.len());
        self.spans.resize(first_span + object.len, 0..0);
        for (members, skip) in &object.fields {
            let before = *cursor;
            if members.is_empty() {
                self.skipper.skip(skip, cursor, depth)?;
            }
            for member in members {
                let member_start = self.out.len();
                *cursor = before;
                self.out.extend_from_slice(&member.prefix);
                self.value(&member.shape, cursor, depth + 1)?;
                self.spans[first_span + member.position] = member_start..self.out.len();
            }
        }
        object.absent.fill(self.out, &mut self.spans[first_span..]);
        arrange(self.out, start, &self.spans[first_span..]);
        self.spans.truncate(first_span);
        self.out.push(b'}');
        Ok(())
    }
}

fn put_name(name: &str, out: &mut Vec<u8>) {
    write_string(name, out);
    out.push(b':');
}

fn put_scalar(shape: &Shape, cursor: &mut Cursor<'_>, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
    let mut put_double = |double| write_json(&Value::Double(double), &Type::Double, TimestampFormat::Number, out);
    // Writing to a vector does not fail.
    match shape {
        Shape::IntegerToDouble => put_double(cursor.long()? as f64),
        Shape::Float { is_promoted: true } => put_double(f64::from(cursor.float()?)),
        Shape::Float { is_promoted: false } => put_double(widen_float(cursor.float()?)),
        Shape::Double => put_double(cursor.double()?),
        Shape::Boolean => drop(write!(out, "{}", cursor.boolean()?)),
        Shape::Integer(logical_type) => {
            let value = cursor.long()?;
            match logical_type.and_then(|it| it.format_time(value)) {
                Some(text) => write_string(&text, out),
                None => drop(write!(out, "{value}")),
            }
        }
        Shape::String => write_string(cursor.string()?, out),
        Shape::Bytes(size) => drop(write!(out, "\"{}\"", Base64Display::new(scalar::bytes(cursor, *size)?, &BASE64))),
        Shape::Decimal(size, scale) => match connect::decimal_text(scalar::bytes(cursor, *size)?, *scale) {
            Some(text) if text.bytes().filter(u8::is_ascii_digit).count() > DOUBLE_EXACT_DIGITS => {
                write_string(&text, out)
            }
            Some(text) => out.extend_from_slice(text.as_bytes()),
            None => return Err(InvalidPayload::new("the decimal has more than 1000 digits")),
        },
        Shape::Uuid => drop(write!(out, "\"{}\"", scalar::uuid(cursor)?)),
        Shape::Enum(symbols) => write_string(cursor.select(symbols)?.read(), out),
        Shape::Null | Shape::Union(_) | Shape::Blocks(..) | Shape::Object(..) => out.extend_from_slice(b"null"),
    }
    Ok(())
}
