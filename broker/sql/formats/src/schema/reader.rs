//! Reads Avro and Protobuf keys or values, with one compiled reader for each writer's schema.

use std::ops::Range;
use std::sync::Arc;

use leat_plan::{Encoding, Mapping, PayloadSchema, SchemaFormat};
use leat_protocol::records::RecordRef;
use leat_schema::framing::{Frame, SchemaKey};
use leat_schema::{InvalidPayload, Schema};
use leat_values::value::Type;

use super::alignment::{UnreadFields, align};
use super::registry::{Schemas, message_indexes, other_type};
use super::type_names::TypeSchemas;
use super::{Lineage, ReadColumn, ancestors, avro, protobuf};
use crate::lockstep::{Cells, Input, Lane};
use crate::{WarningKind, Warnings};

/// The oldest readers are dropped while there are more than this many, and their schemas exceed
/// [`CACHE_BYTES_MAX`]. Compiling one follows its earlier versions, which is too slow for each record.
const READERS_MIN: usize = 64;
const CACHE_BYTES_MAX: usize = 4 << 20;
/// Added to the text of each schema, which limits the cache to 1,024 readers.
const ENTRY_BYTES: usize = 4 << 10;

/// Decodes some columns from payloads to binary fields.
#[derive(Debug)]
pub(crate) struct PayloadReader {
    is_key: bool,
    format: SchemaFormat,
    mapping: Mapping,
    /// The slot, name and type of each column.
    columns: Vec<(usize, String, Type)>,
    /// The reader schema, and the name of its record or message.
    reader_schema: Option<Arc<Schema>>,
    full_name: Option<String>,
    reader_id: Option<i32>,
    /// See [`PayloadSchema::is_derived`].
    is_derived: bool,
    record_types: TypeSchemas,
    warnings: Warnings,
    /// The only reader of an unframed format.
    unframed: Option<(CompiledReader, UnreadFields)>,
    schemas: Schemas,
    sequence_max: u64,
    cache: Vec<CacheEntry>,
    /// The entry of the previous record.
    current: usize,
    /// The bytes that selected `current`, unless a header did.
    prefix: Option<FramePrefix>,
    /// The message indexes of the current record.
    indexes: Vec<u32>,
}

/// An encoded schema id and message indexes. Consecutive records mostly have the same.
#[derive(Debug, Clone, Copy)]
struct FramePrefix {
    word: u64,
    mask: u64,
    len: usize,
}

impl FramePrefix {
    /// The first `len` bytes, if they can be compared as one word.
    fn new(bytes: &[u8], len: usize) -> Option<FramePrefix> {
        let mask = (1..=8).contains(&len).then(|| u64::MAX >> (64 - 8 * len))?;
        Some(FramePrefix { word: u64::from_le_bytes(*bytes.first_chunk()?) & mask, mask, len })
    }

    #[inline(always)]
    fn strip_from(self, bytes: &[u8]) -> Option<&[u8]> {
        let word = u64::from_le_bytes(*bytes.first_chunk()?);
        if word & self.mask == self.word { bytes.get(self.len..) } else { None }
    }
}

#[derive(Debug)]
struct CacheEntry {
    key: SchemaKey,
    indexes: Vec<u32>,
    reader: Result<(CompiledReader, UnreadFields), InvalidPayload>,
    /// Its share of [`CACHE_BYTES_MAX`].
    bytes: usize,
}

#[derive(Debug)]
enum CompiledReader {
    Avro(Box<avro::Reader>),
    Protobuf(Box<protobuf::Reader>),
    /// For columns with different reader schemas. Each reads the whole payload.
    Several(Vec<CompiledReader>),
}

/// The value of a record's last header with this name.
#[inline(always)]
pub(crate) fn schema_header<'a>(record: &RecordRef<'a>, name: &str) -> Option<&'a [u8]> {
    if record.headers.len() == 0 {
        return None;
    }
    record.headers.filter(|header| header.key == name.as_bytes()).last()?.value
}

impl PayloadReader {
    pub(crate) fn new(
        format: SchemaFormat,
        schema: &PayloadSchema,
        mapping: Mapping,
        is_key: bool,
        columns: Vec<(usize, String, Type)>,
        schemas: &Schemas,
        warnings: &Warnings,
    ) -> Result<PayloadReader, String> {
        let declared = schema.reader.as_ref();
        let mut record_types = TypeSchemas::default();
        for it in &schema.record_types {
            record_types.add(it.id, schemas.parse(format, it.id, None)?, it.full_name.as_deref(), mapping);
        }
        let mut reader = PayloadReader {
            is_key,
            format,
            mapping,
            columns,
            reader_schema: declared.map(|it| schemas.parse(format, it.id, it.text.as_deref())).transpose()?,
            full_name: declared.and_then(|it| it.full_name.clone()),
            reader_id: declared.and_then(|it| it.id),
            is_derived: schema.is_derived,
            record_types,
            warnings: warnings.clone(),
            unframed: None,
            schemas: schemas.clone(),
            sequence_max: 0,
            cache: Vec::new(),
            current: 0,
            prefix: None,
            indexes: Vec::new(),
        };
        if !format.is_framed {
            let parsed = schemas.resolve(format, schema)?;
            if let Schema::Protobuf(file) = &*parsed {
                reader.indexes =
                    message_indexes(file, schema.full_name.as_deref()).map_err(|error| error.to_string())?;
            }
            reader.unframed = Some(reader.compile(&parsed, None)?);
        }
        Ok(reader)
    }

    /// Makes the schemas up to a sequence number visible.
    pub(crate) fn set_sequence_max(&mut self, sequence_max: u64) {
        // A GUID can come to name a newer schema, and results must not depend on what is cached.
        if std::mem::replace(&mut self.sequence_max, sequence_max) != sequence_max {
            self.cache.clear();
            (self.current, self.prefix) = (0, None);
        }
    }

    /// Whether a key or value names a schema that is not visible.
    #[inline]
    pub(crate) fn lacks_schema(&self, header: Option<&[u8]>, bytes: &[u8]) -> bool {
        let is_unknown = |frame: Frame<'_>| {
            self.cache.iter().all(|entry| entry.key != frame.key)
                && self.schemas.find(frame.key, self.sequence_max).is_none()
        };
        self.format.is_framed && Frame::parse(header, bytes).is_ok_and(is_unknown)
    }

    /// Appends the columns to `out`, and sets their spans. `header` is the one that can name the
    /// schema.
    #[inline(always)]
    pub(crate) fn read(
        &mut self,
        header: Option<&[u8]>,
        bytes: &[u8],
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Result<(), InvalidPayload> {
        if let Some((reader, _)) = &mut self.unframed {
            return reader.read(bytes, out, spans);
        }
        let payload = match self.prefix {
            Some(prefix)
                if header.is_none()
                    && let Some(payload) = prefix.strip_from(bytes) =>
            {
                payload
            }
            _ => self.read_frame(header, bytes)?,
        };
        match &mut self.cache[self.current].reader {
            Ok((reader, _)) => reader.read(payload, out, spans),
            Err(error) => Err(error.clone()),
        }
    }

    /// Reads the values that have the schema of the previous record, and no header that names one.
    /// `None` if they all need [`PayloadReader::read`].
    pub(crate) fn read_lanes(&self, input: Input<'_>, lanes: &mut Vec<Lane>, columns: &mut [Cells]) -> Option<()> {
        let (reader, _) = match &self.unframed {
            Some(only) => only,
            None => {
                let prefix = self.prefix?;
                input.advance(lanes, move |_, bytes| prefix.strip_from(bytes).map(|_| prefix.len));
                self.cache[self.current].reader.as_ref().ok()?
            }
        };
        match reader {
            CompiledReader::Avro(reader) => reader.read_lanes(input, lanes, columns),
            CompiledReader::Protobuf(reader) => reader.read_lanes(input, lanes, columns),
            CompiledReader::Several(_) => None,
        }
    }

    /// Selects the entry of a record's schema, and returns its payload.
    #[inline(never)]
    fn read_frame<'a>(&mut self, header: Option<&'a [u8]>, bytes: &'a [u8]) -> Result<&'a [u8], InvalidPayload> {
        self.prefix = None;
        let frame = Frame::parse(header, bytes)?;
        let payload = match self.format.encoding {
            Encoding::Protobuf => frame.protobuf_payload(&mut self.indexes)?,
            Encoding::Avro | Encoding::Json => frame.payload(),
        };
        if !self.cache.get(self.current).is_some_and(|entry| entry.is_for(frame.key, &self.indexes)) {
            self.select(frame.key)?;
        }
        self.prefix = FramePrefix::new(bytes, bytes.len() - payload.len());
        Ok(payload)
    }

    /// The fields of the key that was read last for which there is no column.
    pub(crate) fn unread_fields(&self) -> &[String] {
        let current = self.unframed.as_ref().or_else(|| self.cache.get(self.current)?.reader.as_ref().ok());
        current.map(|(_, unread)| unread.0.as_slice()).unwrap_or_default()
    }

    /// Makes the entry of a schema the current one.
    #[inline(never)]
    fn select(&mut self, key: SchemaKey) -> Result<(), InvalidPayload> {
        if let Some(index) = self.cache.iter().position(|entry| entry.is_for(key, &self.indexes)) {
            self.current = index;
            return Ok(());
        }
        let unknown = || InvalidPayload::new(format!("its schema {key} is not in the registry"));
        let schema = self.schemas.find(key, self.sequence_max).ok_or_else(unknown)?;
        let bytes = ENTRY_BYTES + schema.as_ref().map_or(0, |schema| schema.canonical_text().len());
        if let Ok(Schema::Protobuf(file)) = schema.as_deref()
            && file.is_ambiguous(&self.indexes)
            && let Some(name) = file.message_name(&self.indexes)
        {
            self.warnings.counter(WarningKind::AmbiguousMessage, &name).add(1);
        }
        let reader = schema.map_err(|error| error.0).and_then(|schema| self.compile(&schema, Some(key)));
        let reader = reader.map_err(|reason| InvalidPayload::new(format!("its schema {key} does not fit: {reason}")));
        self.cache.push(CacheEntry { key, indexes: self.indexes.clone(), reader, bytes });
        let mut total_bytes: usize = self.cache.iter().map(|entry| entry.bytes).sum();
        while self.cache.len() > READERS_MIN && total_bytes > CACHE_BYTES_MAX {
            total_bytes -= self.cache.remove(0).bytes;
        }
        self.current = self.cache.len() - 1;
        Ok(())
    }

    fn compile(&self, schema: &Schema, key: Option<SchemaKey>) -> Result<(CompiledReader, UnreadFields), String> {
        let mut columns: Vec<ReadColumn<'_>> =
            self.columns.iter().map(|(slot, name, data_type)| ReadColumn { slot: *slot, name, data_type }).collect();
        let mapping = self.mapping;
        let type_name = match schema {
            Schema::Protobuf(file) => file.message_name(&self.indexes),
            other => other.record_name(),
        };
        self.record_types.retain_columns(schema, type_name.as_deref(), mapping, &mut columns);
        let (reader_schema, reader_id) = match self.record_types.find(schema, type_name.as_deref()) {
            Some(own) => (Some(&*own.schema), own.id),
            None => (self.reader_schema.as_deref(), self.reader_id),
        };
        let earlier = key.filter(|_| mapping.resolves && !self.is_derived).map_or_else(Vec::new, |key| {
            let (writer, versions) = ((schema, type_name.as_deref()), self.schemas.ancestors(key, self.sequence_max));
            ancestors::split_off(&mut columns, writer, reader_schema, mapping.is_unwrapped, versions)
        });
        let compile = |reader: Option<&Schema>, id: Option<i32>, columns: &[ReadColumn<'_>]| {
            let lineage = key.zip(id).and_then(|(key, id)| self.schemas.lineage(key, id, self.sequence_max));
            let compiled = self.compile_for(schema, reader, lineage.as_ref(), columns)?;
            let unread = self.is_key.then(|| {
                let mut columns = Vec::from_iter(columns.iter().map(|it| (it.name.to_owned(), it.data_type.clone())));
                align((schema, &self.indexes[..]), reader, lineage.as_ref(), &mut columns, mapping)
            });
            Ok::<_, String>((compiled, unread.unwrap_or_default()))
        };
        let mut parts = Vec::new();
        for mut ancestor in earlier {
            match compile(Some(&*ancestor.schema), Some(ancestor.id), &ancestor.columns) {
                Ok(part) => parts.push(part),
                // The subject has changed incompatibly, so the columns stay unmatched.
                Err(_) => columns.append(&mut ancestor.columns),
            }
        }
        if parts.is_empty() || !columns.is_empty() {
            parts.push(compile(reader_schema, reader_id, &columns)?);
        }
        let (mut readers, unread): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
        let reader = if readers.len() == 1 { readers.remove(0) } else { CompiledReader::Several(readers) };
        Ok((reader, unread.into_iter().reduce(UnreadFields::intersection).unwrap_or_default()))
    }

    fn compile_for(
        &self,
        schema: &Schema,
        reader_schema: Option<&Schema>,
        lineage: Option<&Lineage>,
        columns: &[ReadColumn<'_>],
    ) -> Result<CompiledReader, String> {
        let (full_name, mapping, warnings) = (self.full_name.as_deref(), self.mapping, &self.warnings);
        Ok(match (schema, self.format.encoding) {
            (Schema::Avro(writer), Encoding::Avro) => {
                let reader = match reader_schema {
                    Some(Schema::Avro(reader)) => Some((reader, full_name)),
                    _ => None,
                };
                CompiledReader::Avro(Box::new(avro::Reader::new(writer, reader, lineage, columns, mapping, warnings)?))
            }
            (Schema::Protobuf(writer), Encoding::Protobuf) => {
                let reader = match reader_schema {
                    Some(Schema::Protobuf(reader)) => Some((reader, full_name)),
                    _ => None,
                };
                let compiled =
                    protobuf::Reader::new(writer, &self.indexes, reader, lineage, columns, mapping, warnings)?;
                CompiledReader::Protobuf(Box::new(compiled))
            }
            _ => return Err(other_type(schema, self.format)),
        })
    }
}

impl CacheEntry {
    #[inline(always)]
    fn is_for(&self, key: SchemaKey, indexes: &[u32]) -> bool {
        // Comparing the slices would call `memcmp`, for mostly one element or none.
        self.key == key && self.indexes.iter().eq(indexes)
    }
}

impl CompiledReader {
    #[inline(always)]
    fn read(&mut self, payload: &[u8], out: &mut Vec<u8>, spans: &mut [Range<usize>]) -> Result<(), InvalidPayload> {
        match self {
            CompiledReader::Avro(reader) => reader.read(payload, out, spans),
            CompiledReader::Protobuf(reader) => reader.read(payload, out, spans),
            CompiledReader::Several(readers) => read_each(readers, payload, out, spans),
        }
    }
}

#[inline(never)]
fn read_each(
    readers: &mut [CompiledReader],
    payload: &[u8],
    out: &mut Vec<u8>,
    spans: &mut [Range<usize>],
) -> Result<(), InvalidPayload> {
    readers.iter_mut().try_for_each(|reader| reader.read(payload, out, spans))
}
