//! Decompresses a page. Its declared size is trusted only as far as the codec could produce it.

use std::io::Read;

use bytes::{Buf, Bytes};

use super::ParquetError::{self, Corrupt, Unsupported};

/// Neither Snappy nor LZ4 expands data by more than this factor.
const BLOCK_RATIO_MAX: usize = 256;

/// Decompresses `input`, which must yield `size` bytes.
pub(super) fn decompress(codec: i64, input: Bytes, size: usize) -> Result<Bytes, ParquetError> {
    let read = |decoder: &mut dyn Read| {
        let mut output = Vec::new();
        decoder.take(size as u64 + 1).read_to_end(&mut output).ok().map(|_| output)
    };
    let buffer = || (size / BLOCK_RATIO_MAX <= input.len()).then(|| vec![0; size]);
    let fill = |decode: &dyn Fn(&mut [u8]) -> Option<usize>| {
        let mut output = buffer()?;
        (decode(&mut output)? == size).then_some(output)
    };
    let lz4 = |output: &mut [u8]| lz4_flex::block::decompress_into(&input, output).ok();
    let output = match codec {
        0 => return Ok(input),
        _ if size == 0 => return Ok(Bytes::new()),
        1 => fill(&|output| snap::raw::Decoder::new().decompress(&input, output).ok()),
        2 => read(&mut flate2::bufread::MultiGzDecoder::new(&input[..])),
        4 => return Err(Unsupported("Brotli compression")),
        // Writers disagree on whether this codec has Hadoop's framing.
        5 => fill(&|output| decompress_hadoop_lz4(&input, output)).or_else(|| fill(&lz4)),
        6 => zstd::Decoder::with_buffer(&input[..]).ok().and_then(|mut decoder| read(&mut decoder)),
        7 => fill(&lz4),
        _ => return Err(Unsupported("an unknown compression codec")),
    };
    output.filter(|output| output.len() == size).map(Bytes::from).ok_or(Corrupt("a page cannot be decompressed"))
}

/// Each block follows its sizes after and before decompression.
fn decompress_hadoop_lz4(mut input: &[u8], output: &mut [u8]) -> Option<usize> {
    let mut written = 0;
    while !input.is_empty() {
        input.try_get_u32().ok()?;
        let length = usize::try_from(input.try_get_u32().ok()?).ok()?;
        written += lz4_flex::block::decompress_into(input.split_off(..length)?, output.get_mut(written..)?).ok()?;
    }
    Some(written)
}
