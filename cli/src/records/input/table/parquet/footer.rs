//! The footer of a Parquet file: the schema, and where each column of each row group is.

use std::ops::Range;

use super::super::FileRange;
use super::ParquetError::{self, Corrupt, Limit, Unsupported};
use super::logical::LogicalType;
use super::thrift::Thrift;

const FOOTER_BYTES_MAX: u64 = 64 << 20;
/// A run of any length takes a few bytes, so a tiny file could otherwise be read for years.
const VALUES_PER_BYTE_MAX: u128 = 100_000;
const SCHEMA_DEPTH_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Footer {
    /// The columns of a row.
    pub(super) fields: Vec<Field>,
    pub(super) leaves: Vec<Leaf>,
    pub(super) row_groups: Vec<RowGroup>,
}

/// A node of the schema.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) is_repeated: bool,
    pub(super) levels: Levels,
    pub(super) shape: Shape,
    /// The leaves at or below this field; not empty.
    pub(super) leaves: Range<usize>,
}

/// The number of optional or repeated fields, and of repeated ones, on the path to a field.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Levels {
    pub(super) definition: u64,
    pub(super) repetition: u64,
}

#[derive(Debug)]
pub(super) enum Shape {
    Leaf,
    Struct(Vec<Field>),
    /// One of the two groups around the elements of a list, whose value is that of its only field.
    Wrapper(Box<Field>),
    /// Its field is the repeated group of a key and a value.
    Map(Box<Field>),
}

/// A field that has values in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaf {
    pub(super) physical: PhysicalType,
    pub(super) logical: LogicalType,
    pub(super) levels: Levels,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PhysicalType {
    Boolean,
    Int32,
    Int64,
    Int96,
    Float,
    Double,
    Bytes,
    FixedBytes(usize),
}

#[derive(Debug)]
pub(super) struct RowGroup {
    pub(super) row_count: usize,
    /// One for each leaf.
    pub(super) chunks: Vec<Chunk>,
}

/// The pages of one leaf in one row group.
#[derive(Clone, Debug)]
pub(super) struct Chunk {
    pub(super) pages: FileRange,
    pub(super) codec: i64,
    pub(super) value_count: usize,
}

impl Footer {
    pub(super) fn read(file: &FileRange) -> Result<Self, ParquetError> {
        let missing = || Corrupt("the footer is missing: is the file truncated?");
        let end = file.remaining().checked_sub(8).ok_or_else(missing)?;
        let length = match file.slice(end, 8).ok_or_else(missing)?.read_all()?[..] {
            [a, b, c, d, b'P', b'A', b'R', b'1'] => u64::from(u32::from_le_bytes([a, b, c, d])),
            [.., b'P', b'A', b'R', b'E'] => return Err(Unsupported("encryption")),
            _ => return Err(missing()),
        };
        let footer = end.checked_sub(length).and_then(|start| file.slice(start, length)).ok_or_else(missing)?;
        if length > FOOTER_BYTES_MAX {
            return Err(Limit("64 MiB for the footer"));
        }
        let bytes = footer.read_all()?;
        let metadata = Thrift::read(&mut &bytes[..])?;

        let (root, mut elements) = metadata.list(2).split_first().ok_or(Corrupt("the schema is empty"))?;
        let mut leaves = Vec::new();
        let fields = read_fields(root, &mut elements, Levels::default(), 0, &mut leaves)?;
        let row_groups = metadata.list(4).iter().filter(|group| group.integer(3) != Some(0)).map(|group| {
            if group.list(1).len() != leaves.len() {
                return Err(Corrupt("a row group does not have the columns of the schema"));
            }
            let chunks = group.list(1).iter().map(|chunk| read_chunk(chunk, file));
            Ok(RowGroup { row_count: group.count(3)?, chunks: chunks.collect::<Result<_, _>>()? })
        });
        let row_groups: Vec<_> = row_groups.collect::<Result<_, _>>()?;
        let row_count: u128 = row_groups.iter().map(|group| group.row_count as u128).sum();
        // Some writers leave the total at 0.
        if ![0, row_count].contains(&(metadata.count(3)? as u128)) {
            return Err(Corrupt("the row groups do not have the number of rows that the footer declares"));
        }
        let chunks = row_groups.iter().flat_map(|group| &group.chunks);
        let value_count: u128 = chunks.map(|chunk| chunk.value_count as u128).sum();
        if value_count > u128::from(file.remaining()) * VALUES_PER_BYTE_MAX {
            return Err(Limit("100,000 values for each of its bytes"));
        }
        Ok(Footer { row_groups, fields, leaves })
    }
}

fn read_chunk(chunk: &Thrift<'_>, file: &FileRange) -> Result<Chunk, ParquetError> {
    if chunk.field(8).is_some() {
        return Err(Unsupported("encryption"));
    }
    if chunk.bytes(1).is_some_and(|path| !path.is_empty()) {
        return Err(Unsupported("columns in other files"));
    }
    let metadata = chunk.field(3).ok_or(Corrupt("a column has no metadata"))?;
    let data = metadata.count(9)?;
    // Some writers store 0 if there is no dictionary.
    let start = metadata.count(11).ok().filter(|dictionary| (1..data).contains(dictionary)).unwrap_or(data) as u64;
    // The value count ends the chunk, because some writers store a size that is too small.
    let pages = file.remaining().checked_sub(start).and_then(|length| file.slice(start, length));
    Ok(Chunk {
        pages: pages.ok_or(Corrupt("a column starts after the end of the file"))?,
        codec: metadata.integer(4).unwrap_or(0),
        value_count: metadata.count(5)?,
    })
}

/// Reads the fields of `group` from `elements`, which lists the schema in depth-first order.
fn read_fields(
    group: &Thrift<'_>,
    elements: &mut &[Thrift<'_>],
    parent: Levels,
    depth: usize,
    leaves: &mut Vec<Leaf>,
) -> Result<Vec<Field>, ParquetError> {
    if depth > SCHEMA_DEPTH_MAX {
        return Err(Limit("64 levels in the schema"));
    }
    let mut fields = Vec::new();
    for _ in 0..group.count(5)? {
        let element = elements.split_off_first().ok_or(Corrupt("the schema is truncated"))?;
        let (is_required, is_repeated) = (element.integer(3) == Some(0), element.integer(3) == Some(2));
        let levels = Levels {
            definition: parent.definition + u64::from(!is_required),
            repetition: parent.repetition + u64::from(is_repeated),
        };
        let first_leaf = leaves.len();
        let shape = if element.integer(5).is_some_and(|children| children > 0) {
            group_shape(element, read_fields(element, elements, levels, depth + 1, leaves)?)
        } else {
            leaves.push(Leaf { physical: physical_type(element)?, logical: LogicalType::of(element)?, levels });
            Shape::Leaf
        };
        let name = String::from_utf8_lossy(element.bytes(4).unwrap_or_default()).into_owned();
        fields.push(Field { name, is_repeated, levels, shape, leaves: first_leaf..leaves.len() });
    }
    if fields.is_empty() { Err(Corrupt("the schema has no columns")) } else { Ok(fields) }
}

/// Applies the rules for nested types in Parquet's `LogicalTypes.md`, also for old files.
fn group_shape(group: &Thrift<'_>, mut fields: Vec<Field>) -> Shape {
    let logical = group.field(10).and_then(Thrift::member).map(|(id, _)| id);
    let is_list = logical == Some(3) || group.integer(6) == Some(3);
    let is_map = logical == Some(2) || matches!(group.integer(6), Some(1 | 2));
    let is_collection = (is_list || is_map) && fields.len() == 1;
    let Some(mut repeated) = fields.pop_if(|field| is_collection && field.is_repeated) else {
        return Shape::Struct(fields);
    };
    if let Shape::Struct(inner) = &mut repeated.shape {
        if is_map && inner.len() == 2 {
            return Shape::Map(Box::new(repeated));
        }
        let is_wrapper = inner.len() == 1 && repeated.name != "array" && !repeated.name.ends_with("_tuple");
        if let Some(element) = inner.pop_if(|element| is_wrapper && !element.is_repeated) {
            repeated.shape = Shape::Wrapper(Box::new(element));
        }
    }
    Shape::Wrapper(Box::new(repeated))
}

fn physical_type(element: &Thrift<'_>) -> Result<PhysicalType, ParquetError> {
    Ok(match (element.integer(1), element.count(2)) {
        (Some(0), _) => PhysicalType::Boolean,
        (Some(1), _) => PhysicalType::Int32,
        (Some(2), _) => PhysicalType::Int64,
        (Some(3), _) => PhysicalType::Int96,
        (Some(4), _) => PhysicalType::Float,
        (Some(5), _) => PhysicalType::Double,
        (Some(6), _) => PhysicalType::Bytes,
        (Some(7), Ok(length @ 1..)) => PhysicalType::FixedBytes(length),
        _ => return Err(Corrupt("a column has an unknown type")),
    })
}
