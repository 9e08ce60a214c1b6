//! Rewrites a message between a legacy version and the oldest current one, field by field.
//!
//! It walks the layout of the current version, so no input controls the stack depth, and it
//! allocates only for bytes that it has read. Values are not validated: the decoder does that next.

use leat_protocol::ErrorCode;
use leat_protocol::table::layout::{Kind, Layout};
use leat_protocol::wire::{Error, Reader, Writer};

use crate::versions::{LegacyVersion, Rule};

#[derive(Debug)]
pub(crate) struct Transcoder {
    pub(crate) legacy: LegacyVersion,
    pub(crate) reads_flexible: bool,
    pub(crate) writes_flexible: bool,
}

impl Transcoder {
    pub(crate) fn structure(&self, layout: &Layout, reader: &mut Reader, writer: &mut Writer) -> Result<(), Error> {
        let version = self.legacy.current();
        let fields = layout.fields.iter().filter(|field| field.column.tag.is_none());
        for field in fields.filter(|field| field.column.versions.contains(version)) {
            match self.legacy.rule(layout.name, field.name) {
                None => self.value(field.kind, reader, writer)?,
                Some(Rule::Implied(value)) => writer.slice(value),
                Some(Rule::FollowedBy(len)) => {
                    self.value(field.kind, reader, writer)?;
                    reader.bytes(len)?;
                }
                Some(Rule::Omitted) => self.value(field.kind, reader, &mut Writer::new())?,
                Some(Rule::Equals(value)) => writer.i8(i8::from(reader.i8()? == value)),
            }
        }
        if self.reads_flexible {
            reader.tagged_fields(|_, _| Ok(false))?;
        }
        if self.writes_flexible {
            writer.uvarint(0);
        }
        Ok(())
    }

    fn value(&self, kind: Kind, reader: &mut Reader, writer: &mut Writer) -> Result<(), Error> {
        let len = match kind {
            Kind::Bool | Kind::Int8 => 1,
            Kind::Int16 | Kind::Uint16 => 2,
            Kind::Int32 => 4,
            Kind::Int64 | Kind::Float64 => 8,
            Kind::Uuid => 16,
            Kind::String => {
                let len = reader.string_len(self.reads_flexible)?;
                writer.string_len(len, self.writes_flexible)?;
                len.unwrap_or(0)
            }
            Kind::Bytes | Kind::Records => self.length(reader, writer)?,
            Kind::ErrorCode => {
                writer.i16(self.legacy.error_code(ErrorCode(reader.i16()?)).0);
                return Ok(());
            }
            Kind::Array(element) => {
                return (0..self.length(reader, writer)?).try_for_each(|_| self.value(*element, reader, writer));
            }
            Kind::Struct(layout) => return self.structure(layout, reader, writer),
            _ => unreachable!("no legacy version has a field of type {kind}"),
        };
        writer.slice(&reader.bytes(len)?);
        Ok(())
    }

    /// Copies the length of an array or of bytes, and returns it; 0 for null.
    fn length(&self, reader: &mut Reader, writer: &mut Writer) -> Result<usize, Error> {
        let len = reader.len(self.reads_flexible)?;
        writer.put_len(len, self.writes_flexible)?;
        Ok(len.unwrap_or(0))
    }
}
