//! Skips the values that no column uses. Each record type is compiled once, however often it is
//! used, so the program is no larger than the schema.

use std::collections::HashMap;

use leat_rows::codec;
use leat_schema::InvalidPayload;
use leat_schema::avro::binary::{Cursor, Malformed};
use leat_schema::avro::{Kind, NodeId, Schema};
use leat_schema::limits::DEPTH_MAX;

use super::compile::split_nullable;
use super::json::Object;
use super::{NullBranch, split_len};
use crate::lockstep::{Input, Lane};
use crate::schema::avro::types::Budget;

/// Skips a value of one type.
#[derive(Debug)]
pub(super) struct Skip {
    null_branch: NullBranch,
    layout: Layout,
}

#[derive(Debug)]
#[repr(u8)]
enum Layout {
    Varint,
    Bytes,
    Fixed(usize),
    Union(Vec<Skip>),
    /// An array, or with `true` a map.
    Blocks(bool, Box<Skip>),
    /// An index in [`Skipper::records`].
    Record(usize),
}

/// The fields of all records that are skipped.
#[derive(Debug)]
pub(super) struct Skipper {
    records: Vec<Vec<Skip>>,
    /// The records that are read as JSON text, which all columns share in the same way.
    pub(super) objects: Vec<Object>,
}

impl Skip {
    /// Drops the lanes with a nested value.
    pub(super) fn skip_lanes(&self, input: Input<'_>, lanes: &mut Vec<Lane>) {
        let branch = self.null_branch;
        match self.layout {
            Layout::Varint => branch.each(
                input,
                lanes,
                #[inline(always)]
                |_, value| {
                    let mut reader = codec::Reader::new(value);
                    reader.uint().ok()?;
                    reader.take(reader.remaining()).ok()
                },
            ),
            Layout::Bytes => {
                branch.each(input, lanes, |_, value| split_len(value).and_then(|(len, content)| content.get(len..)))
            }
            Layout::Fixed(size) => branch.each(input, lanes, move |_, value| value.get(size..)),
            _ => branch.each(input, lanes, |_, _| None),
        }
    }

    /// See [`Step::read_plain`](super::Step::read_plain).
    #[inline(always)]
    pub(super) fn skip_plain<'a>(&self, payload: &'a [u8]) -> Option<&'a [u8]> {
        match (self.null_branch.split(payload)?, &self.layout) {
            ((true, rest), _) => Some(rest),
            ((_, value), Layout::Varint) => {
                let mut cursor = Cursor::new(value);
                cursor.zigzag().ok().map(|_| cursor.rest())
            }
            ((_, value), Layout::Bytes) => split_len(value).and_then(|(len, content)| content.get(len..)),
            ((_, value), Layout::Fixed(size)) => value.get(*size..),
            _ => None,
        }
    }
}

impl Skipper {
    #[inline(always)]
    pub(super) fn skip(&self, skip: &Skip, cursor: &mut Cursor<'_>, depth: usize) -> Result<(), Malformed> {
        if skip.null_branch.is_null(cursor)? {
            return Ok(());
        }
        match skip.layout {
            Layout::Varint => cursor.zigzag().map(drop),
            Layout::Bytes => cursor.bytes().map(drop),
            Layout::Fixed(size) => cursor.fixed(size).map(drop),
            _ => self.skip_nested(&skip.layout, cursor, depth),
        }
    }

    #[inline(never)]
    fn skip_nested(&self, layout: &Layout, cursor: &mut Cursor<'_>, depth: usize) -> Result<(), Malformed> {
        if depth > DEPTH_MAX {
            return Err(Malformed::TooDeep);
        }
        match layout {
            Layout::Union(branches) => self.skip(cursor.select(branches)?, cursor, depth)?,
            Layout::Blocks(has_keys, item) => {
                while let count @ 1.. = cursor.block()? {
                    for _ in 0..count {
                        if *has_keys {
                            cursor.bytes()?;
                        }
                        self.skip(item, cursor, depth + 1)?;
                    }
                }
            }
            Layout::Record(index) => {
                cursor.count_values(self.records[*index].len() as u64)?;
                for field in &self.records[*index] {
                    self.skip(field, cursor, depth + 1)?;
                }
            }
            Layout::Varint | Layout::Bytes | Layout::Fixed(_) => {}
        }
        Ok(())
    }
}

/// Compiles skips. Records wait until the end, because their chains can be too long for recursion.
#[derive(Default)]
pub(super) struct SkipCompiler {
    records: Vec<NodeId>,
    indexes: HashMap<NodeId, usize>,
}

impl SkipCompiler {
    pub(super) fn skip(&mut self, schema: &Schema, id: NodeId, budget: &mut Budget) -> Result<Skip, InvalidPayload> {
        budget.spend(1)?;
        let (null_branch, id) = split_nullable(schema, id);
        let layout = match &schema[id].kind {
            Kind::Int | Kind::Long | Kind::Enum(_) => Layout::Varint,
            Kind::Bytes | Kind::String => Layout::Bytes,
            Kind::Null => Layout::Fixed(0),
            Kind::Boolean => Layout::Fixed(1),
            Kind::Float => Layout::Fixed(4),
            Kind::Double => Layout::Fixed(8),
            Kind::Fixed(fixed) => Layout::Fixed(fixed.size),
            Kind::Union(branches) => {
                Layout::Union(branches.iter().map(|&id| self.skip(schema, id, budget)).collect::<Result<_, _>>()?)
            }
            Kind::Array(item) => Layout::Blocks(false, Box::new(self.skip(schema, *item, budget)?)),
            Kind::Map(item) => Layout::Blocks(true, Box::new(self.skip(schema, *item, budget)?)),
            Kind::Record(_) => Layout::Record(*self.indexes.entry(id).or_insert_with(|| {
                self.records.push(id);
                self.records.len() - 1
            })),
        };
        Ok(Skip { null_branch, layout })
    }

    pub(super) fn finish(
        mut self,
        schema: &Schema,
        objects: Vec<Object>,
        budget: &mut Budget,
    ) -> Result<Skipper, InvalidPayload> {
        let mut records = Vec::new();
        while let Some(Kind::Record(record)) = self.records.get(records.len()).map(|&id| &schema[id].kind) {
            let fields = record.fields.iter().map(|field| self.skip(schema, field.node, budget));
            records.push(fields.collect::<Result<_, _>>()?);
        }
        Ok(Skipper { records, objects })
    }
}
