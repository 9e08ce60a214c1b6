//! Passes the pages of a column chunk from the crate's page reader to its decoder, within limits.

use std::io::{self, BufReader, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, Type as PhysicalType};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::data_type::ByteArray;
use parquet::errors::Result as CrateResult;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::ColumnDescPtr;

use super::super::super::FileRange;
use super::super::ParquetError::{self, Corrupt, Limit, Unsupported};
use super::{runs, thrift};
use crate::terminal::progress::Progress;

const PAGE_BYTES_MAX: u64 = 256 << 20;
const BUDGET_BYTES: u64 = 1 << 30;
/// Most page headers fit. One with statistics can be much larger.
const HEADER_BYTES: usize = 256;
const HEADER_BYTES_MAX: u64 = 16 << 20;
const INDEX_PAGE: u64 = 1;

/// The memory of the pages and dictionaries that the columns of a row group hold.
pub(in super::super) type Budget = Arc<AtomicU64>;

pub(in super::super) struct CheckedPages {
    pages: SerializedPageReader<FileRange>,
    /// Starts where `pages` reads next.
    unread: FileRange,
    column: ColumnDescPtr,
    compression: Compression,
    values_remaining: u64,
    row_values: u64,
    budget: Budget,
    /// What the data pages of the current row count in the budget.
    held_bytes: u64,
    /// The rows after the first of the latest page, if decoding them together stays within the
    /// budget. That excludes lists and strings with shared prefixes, which expand.
    pub(in super::super) batchable_rows: Arc<AtomicUsize>,
    progress: Progress,
}

#[derive(Default)]
struct Header {
    page_type: u64,
    /// `None` if the header lacks it.
    bytes: Option<u64>,
    compressed_bytes: u64,
    /// The levels of a version 2 page, which are not compressed.
    level_bytes: u64,
    is_uncompressed: bool,
}

/// The fields of `PageHeader` that the crate decodes.
fn header_field(path: &[i64]) -> Option<u8> {
    match path {
        [1..=4] | [5, 1..=4] | [7, 1 | 2] | [8, 1..=6] => Some(thrift::INTEGER),
        [7, 3] | [8, 7] => Some(thrift::BOOLEAN),
        [5..=8] => Some(thrift::STRUCT),
        _ => None,
    }
}

impl CheckedPages {
    pub(in super::super) fn new(
        file: &FileRange,
        chunk: &ColumnChunkMetaData,
        budget: Budget,
        progress: Progress,
    ) -> Result<Self, ParquetError> {
        if chunk.file_path().is_some_and(|path| !path.is_empty()) {
            return Err(Unsupported("columns in other files"));
        }
        if chunk.compression() == Compression::LZO {
            return Err(Unsupported("LZO compression"));
        }
        // Some writers store 0 if there is no dictionary, and a size that is too small. So the
        // number of values ends the chunk.
        let dictionary = chunk.dictionary_page_offset().filter(|offset| (1..chunk.data_page_offset()).contains(offset));
        let mut unread = file.clone();
        unread.advance(dictionary.unwrap_or(chunk.data_page_offset()).cast_unsigned());
        let rebased = chunk.clone().into_builder().set_dictionary_page_offset(None).set_data_page_offset(0);
        let rebased = rebased.set_total_compressed_size(unread.remaining().cast_signed()).build()?;
        Ok(CheckedPages {
            pages: SerializedPageReader::new(Arc::new(unread.clone()), &rebased, 0, None)?,
            unread,
            column: chunk.column_descr_ptr(),
            compression: chunk.compression(),
            values_remaining: chunk.num_values().cast_unsigned(),
            row_values: 0,
            budget,
            held_bytes: 0,
            batchable_rows: Arc::default(),
            progress,
        })
    }

    fn read_page(&mut self) -> Result<Option<Page>, ParquetError> {
        while self.values_remaining > 0 {
            let header = self.read_header()?;
            self.check_body(&header)?;
            if header.page_type == INDEX_PAGE {
                continue;
            }
            let mut page = self.pages.get_next_page()?.ok_or(Corrupt("a page is missing"))?;
            let (count, bytes) = (u64::from(page.num_values()), page.buffer().len() as u64);
            if matches!(page, Page::DictionaryPage { .. }) {
                if count > bytes * 8 {
                    return Err(Corrupt("a dictionary has fewer values than it declares"));
                }
                self.reserve(match self.column.physical_type() {
                    PhysicalType::BYTE_ARRAY | PhysicalType::FIXED_LEN_BYTE_ARRAY => {
                        bytes + count * size_of::<ByteArray>() as u64
                    }
                    _ => bytes.max(count * 4),
                })?;
                return Ok(Some(page));
            }
            let remaining = self.values_remaining.checked_sub(count);
            self.values_remaining = remaining.ok_or(Corrupt("a page has more values than its column"))?;
            // The decoder would take an empty page for the end.
            if count > 0 {
                let bytes = bytes + runs::prepare(&mut page, &self.column, &mut self.row_values)?;
                if self.row_values <= count {
                    self.budget.fetch_sub(std::mem::take(&mut self.held_bytes), Ordering::Relaxed);
                }
                self.held_bytes += bytes;
                let expands = self.column.max_rep_level() > 0 || page.encoding() == Encoding::DELTA_BYTE_ARRAY;
                self.batchable_rows.store(if expands { 0 } else { count as usize - 1 }, Ordering::Relaxed);
                return self.reserve(bytes).map(|()| Some(page));
            }
        }
        Ok(None)
    }

    fn reserve(&self, bytes: u64) -> Result<(), ParquetError> {
        match self.budget.fetch_add(bytes, Ordering::Relaxed) + bytes {
            ..=BUDGET_BYTES => Ok(()),
            _ => Err(Limit("1 GiB for one page and the dictionary of every column")),
        }
    }

    fn read_header(&mut self) -> Result<Header, ParquetError> {
        let (mut length, length_max) = (HEADER_BYTES as u64, self.unread.remaining().min(HEADER_BYTES_MAX));
        loop {
            let bytes = self.unread.get_bytes(0, length.min(length_max) as usize)?;
            let (mut rest, mut header) = (&bytes[..], Header::default());
            let scanned =
                thrift::scan(&mut rest, header_field, |path, value| match (path, value.map(i64::cast_unsigned)) {
                    ([1], Some(page_type)) => header.page_type = page_type,
                    ([2], size) => header.bytes = size,
                    ([3], Some(size)) => header.compressed_bytes = size,
                    ([8, 5 | 6], Some(size)) => header.level_bytes = header.level_bytes.saturating_add(size),
                    ([8, 7], Some(is_compressed)) => header.is_uncompressed = is_compressed == 0,
                    _ => {}
                });
            if scanned.is_ok() || length >= length_max {
                self.unread.advance((bytes.len() - rest.len()) as u64);
                return scanned.map(|_| header);
            }
            length *= 16;
        }
    }

    /// Advances past the body of a page.
    fn check_body(&mut self, header: &Header) -> Result<(), ParquetError> {
        let mut body = self.unread.slice(0, header.compressed_bytes).ok_or(Corrupt("a page is truncated"))?;
        let bytes = header.bytes.ok_or(Corrupt("a page has no size"))?;
        if bytes.max(header.compressed_bytes) > PAGE_BYTES_MAX {
            return Err(Limit("256 MiB for a page"));
        }
        self.unread.advance(header.compressed_bytes);
        self.progress.advance(header.compressed_bytes);
        body.advance(header.level_bytes);
        // With these codecs, the crate compares the size only after it has decompressed everything.
        let decoder: Box<dyn Read> = match self.compression {
            _ if header.is_uncompressed => return Ok(()),
            Compression::GZIP(_) => Box::new(flate2::read::MultiGzDecoder::new(body)),
            Compression::BROTLI(_) => Box::new(brotli::Decompressor::new(body, 32 << 10)),
            Compression::LZ4 => Box::new(lz4_flex::frame::FrameDecoder::new(body)),
            _ => return Ok(()),
        };
        match io::copy(&mut decoder.take(bytes + 1), &mut io::sink()) {
            Ok(actual) if actual > bytes => Err(Corrupt("a page is larger than its header declares")),
            // The crate reports invalid data, and knows other framings of LZ4.
            _ => Ok(()),
        }
    }
}

impl PageReader for CheckedPages {
    fn get_next_page(&mut self) -> CrateResult<Option<Page>> {
        self.read_page().map_err(|error| parquet::errors::ParquetError::External(Box::new(error)))
    }

    fn peek_next_page(&mut self) -> CrateResult<Option<PageMetadata>> {
        Ok((self.values_remaining > 0).then_some(PageMetadata { num_rows: None, num_levels: None, is_dict: false }))
    }

    fn skip_next_page(&mut self) -> CrateResult<()> {
        self.get_next_page().map(drop)
    }
}

impl Iterator for CheckedPages {
    type Item = CrateResult<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl Length for FileRange {
    fn len(&self) -> u64 {
        self.remaining()
    }
}

impl ChunkReader for FileRange {
    type T = BufReader<FileRange>;

    fn get_read(&self, start: u64) -> CrateResult<Self::T> {
        let mut rest = self.clone();
        rest.advance(start);
        Ok(BufReader::with_capacity(HEADER_BYTES, rest))
    }

    fn get_bytes(&self, start: u64, length: usize) -> CrateResult<Bytes> {
        let range = self.slice(start, length as u64).filter(|range| range.remaining() <= PAGE_BYTES_MAX);
        Ok(range.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?.read_all()?.into())
    }
}
