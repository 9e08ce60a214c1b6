//! Turns bytes into text: decompresses gzip and Zstandard, and transcodes other encodings to UTF-8.
//!
//! UTF-8 passes through unchanged and is not validated here: values may be arbitrary bytes.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{DecoderResult, Encoding, UTF_16BE, UTF_16LE};

/// A buffered stream of text.
pub(crate) type TextReader = Box<dyn BufRead + Send>;

const CHUNK_BYTES: usize = 256 * 1024;
/// How many bytes to peek at: no magic number below is longer.
const MAGIC_PEEK_BYTES: usize = 16;

/// Unsupported formats: magic number, description, and how to convert them.
const UNSUPPORTED_FORMATS: [(&[u8], &str, &str); 9] = [
    (b"PK\x03\x04", "an Excel workbook or a zip archive", "`leat load` reads a workbook; unpack an archive"),
    (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "an old Excel workbook", "`leat load` reads it"),
    (b"\xfd7zXZ\0", "compressed with xz", "unpack it with `xz -dc`"),
    (b"BZh91AY&SY", "compressed with bzip2", "unpack it with `bzip2 -dc`"),
    (b"\x04\x22\x4d\x18", "compressed with lz4", "unpack it with `lz4 -dc`"),
    (b"PAR1\x15", "a Parquet file", "`leat load` reads it"),
    (b"SQLite format 3\0", "an SQLite database", "export a table as CSV"),
    (b"\xff\xfe\0\0", "in UTF-32", "save it as UTF-8"),
    (b"\0\0\xfe\xff", "in UTF-32", "save it as UTF-8"),
];

/// Looks up an encoding by its WHATWG label or Windows code page.
pub(crate) fn encoding(name: &str) -> Result<&'static Encoding, String> {
    let name = name.trim().to_ascii_lowercase();
    let label = match name.as_str() {
        "cp932" => "shift_jis",
        "cp936" => "gbk",
        "cp949" => "euc-kr",
        "cp950" => "big5",
        "cp65001" => "utf-8",
        other => other,
    };
    let known = Encoding::for_label_no_replacement(label.as_bytes());
    known.ok_or_else(|| {
        "must be a code page such as windows-1252, cp1251, macintosh, shift_jis, gbk or utf-16le; `iconv` knows others".into()
    })
}

/// Opens `input` as text. `encoding` is for input without a byte-order mark.
pub(crate) fn open(input: Box<dyn Read + Send>, encoding: Option<&'static Encoding>) -> io::Result<TextReader> {
    open_with_note(input, encoding).map(|(text, _)| text)
}

/// Like [`open`], and also returns a note if a byte-order mark contradicts `encoding`.
pub(super) fn open_with_note(
    input: Box<dyn Read + Send>,
    encoding: Option<&'static Encoding>,
) -> io::Result<(TextReader, Option<String>)> {
    let (magic, input) = decompress(input)?;
    let note = match (Encoding::for_bom(&magic), encoding) {
        (Some((marked, _)), Some(given)) if marked != given => Some(format!(
            "it is read as {}, whose byte-order mark it has, and not as {} (--encoding)",
            marked.name(),
            given.name()
        )),
        _ => None,
    };
    Ok((decode(&magic, input, encoding)?, note))
}

/// Returns the first bytes of the decompressed input, and all of it.
pub(super) fn decompress(input: Box<dyn Read + Send>) -> io::Result<(Vec<u8>, TextReader)> {
    let (start, input) = start(Box::new(BufReader::with_capacity(CHUNK_BYTES, input)))?;
    let decompressed: Box<dyn Read + Send> = match start.as_slice() {
        [0x1f, 0x8b, ..] => Box::new(Decompressor { name: "gzip", input: flate2::bufread::MultiGzDecoder::new(input) }),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => {
            Box::new(Decompressor { name: "Zstandard", input: zstd::Decoder::with_buffer(input)? })
        }
        _ => return Ok((start, input)),
    };
    self::start(Box::new(BufReader::with_capacity(CHUNK_BYTES, decompressed)))
}

/// Reads a whole file of at most `bytes_max` bytes. If no LF separates its lines, each CR becomes
/// one.
pub(crate) fn read(input: Box<dyn Read + Send>, bytes_max: u64) -> io::Result<String> {
    let mut text = Vec::new();
    open(input, None)?.take(bytes_max + 1).read_to_end(&mut text)?;
    if text.len() as u64 > bytes_max {
        return Err(invalid(format!("it is larger than {} MiB", bytes_max >> 20)));
    }
    if !text.trim_ascii_end().contains(&b'\n') {
        text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
    }
    if let Some(reason) = describe_invalid_utf8(&text) {
        let line = 1 + text[..valid_up_to(&text)].iter().filter(|&&byte| byte == b'\n').count();
        return Err(invalid(format!("line {line}: {reason}: save it as UTF-8")));
    }
    String::from_utf8(text).map_err(|error| invalid(error.to_string()))
}

/// Describes the first byte of `text` that is not UTF-8, if any, with its context.
pub(super) fn describe_invalid_utf8(text: &[u8]) -> Option<String> {
    let at = valid_up_to(text);
    let byte = text.get(at)?;
    let line = text[..at].rsplit(|&byte| byte == b'\n').next().unwrap_or_default();
    let before = String::from_utf8_lossy(line);
    let skipped = before.chars().count().saturating_sub(12);
    let before: String = before.chars().skip(skipped).collect();
    let after = if before.is_empty() { String::new() } else { format!(" after {before:?}") };
    Some(format!("the byte {byte:02X}{after} is not UTF-8"))
}

fn valid_up_to(text: &[u8]) -> usize {
    std::str::from_utf8(text).map_or_else(|error| error.valid_up_to(), str::len)
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Peeks at the first bytes of `input`, and returns them with the complete input. One line is
/// enough, for interactive input.
fn start(mut input: TextReader) -> io::Result<(Vec<u8>, TextReader)> {
    let mut start = Vec::new();
    loop {
        let chunk = input.fill_buf()?;
        let has_enough_bytes = chunk.is_empty() || chunk.len() >= MAGIC_PEEK_BYTES || chunk.contains(&b'\n');
        if start.is_empty() && has_enough_bytes {
            return Ok((chunk[..chunk.len().min(MAGIC_PEEK_BYTES)].to_vec(), input));
        }
        start.extend_from_slice(chunk);
        let length = chunk.len();
        input.consume(length);
        if has_enough_bytes || start.len() >= MAGIC_PEEK_BYTES {
            return Ok((start.clone(), Box::new(Cursor::new(start).chain(input))));
        }
    }
}

fn decode(magic: &[u8], mut input: TextReader, encoding: Option<&'static Encoding>) -> io::Result<TextReader> {
    if let Some((_, description, remedy)) =
        UNSUPPORTED_FORMATS.iter().find(|(signature, _, _)| magic.starts_with(signature))
    {
        return Err(invalid(format!("it is {description}: {remedy}")));
    }
    let encoding = match Encoding::for_bom(magic) {
        Some((bom_encoding, length)) => {
            input.consume(length);
            Some(bom_encoding)
        }
        None => encoding.or_else(|| detect_utf16(magic)),
    };
    match encoding {
        None => Ok(input),
        Some(encoding) if encoding == encoding_rs::UTF_8 => Ok(input),
        Some(encoding) => Ok(Box::new(Transcoder::new(input, encoding))),
    }
}

/// Detects UTF-16 without a byte-order mark from the zero bytes in its first characters.
fn detect_utf16(start: &[u8]) -> Option<&'static Encoding> {
    let pairs = || start.chunks_exact(2).take(4);
    match start.len() {
        0..4 => None,
        _ if pairs().all(|pair| pair[0] != 0 && pair[1] == 0) => Some(UTF_16LE),
        _ if pairs().all(|pair| pair[0] == 0 && pair[1] != 0) => Some(UTF_16BE),
        _ => None,
    }
}

/// A decompressing reader that names the format in its errors.
struct Decompressor<R> {
    name: &'static str,
    input: R,
}

impl<R: Read> Read for Decompressor<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.input
            .read(into)
            .map_err(|error| invalid(format!("the {} data is corrupt or truncated: {error}", self.name)))
    }
}

/// A reader that transcodes another encoding to UTF-8.
struct Transcoder {
    input: TextReader,
    decoder: encoding_rs::Decoder,
    text: Box<[u8]>,
    /// The range of `text` that is decoded but not yet read.
    unread: std::ops::Range<usize>,
    /// What follows `text`: the end of the input, or a decoding error.
    end_result: Option<io::Result<()>>,
}

impl Transcoder {
    fn new(input: TextReader, encoding: &'static Encoding) -> Self {
        let text = vec![0; CHUNK_BYTES].into_boxed_slice();
        Transcoder { input, decoder: encoding.new_decoder_without_bom_handling(), text, unread: 0..0, end_result: None }
    }
}

impl BufRead for Transcoder {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() {
            match self.end_result.take() {
                None => {}
                Some(Ok(())) => {
                    self.end_result = Some(Ok(()));
                    break;
                }
                Some(Err(error)) => return Err(error),
            }
            let bytes = self.input.fill_buf()?;
            let is_end_of_input = bytes.is_empty();
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.text, is_end_of_input);
            self.end_result = match result {
                DecoderResult::Malformed(_, _) => {
                    let name = self.decoder.encoding().name();
                    Some(Err(invalid(format!("the input is not {name}: specify the correct --encoding"))))
                }
                DecoderResult::InputEmpty if is_end_of_input => Some(Ok(())),
                DecoderResult::InputEmpty | DecoderResult::OutputFull => None,
            };
            self.input.consume(read);
            self.unread = 0..written;
        }
        Ok(&self.text[self.unread.clone()])
    }

    fn consume(&mut self, length: usize) {
        self.unread.start += length;
    }
}

impl Read for Transcoder {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(into)?;
        self.consume(length);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    const TEXT: &str = "Zoë, 27 €\nЖук\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(bytes).unwrap();
        packed.finish().unwrap()
    }

    fn text(bytes: Vec<u8>) -> io::Result<String> {
        read(Box::new(Cursor::new(bytes)), 1 << 20)
    }

    #[test]
    fn every_encoding_and_compression_decodes_to_the_same_text() {
        let marked = format!("\u{feff}{TEXT}");
        let forms = [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            gzip(TEXT.as_bytes()),
            [gzip(b"Zo"), gzip(&TEXT.as_bytes()[2..])].concat(),
            gzip(&utf16(&marked, u16::to_le_bytes)),
            zstd::encode_all(marked.as_bytes(), 1).unwrap(),
        ];
        for bytes in forms {
            assert_eq!(text(bytes.clone()).unwrap(), TEXT, "{bytes:x?}");
        }
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(text(utf16("plain\n", bytes)).unwrap(), "plain\n", "without a byte-order mark");
        }
    }

    #[test]
    fn carriage_returns_end_lines_only_without_line_feeds() {
        for (file, expected) in [("-- a\rb\r", "-- a\nb\n"), ("-- a\rb\n", "-- a\nb\n"), ("'\r'\nb\n", "'\r'\nb\n")] {
            assert_eq!(text(file.into()).unwrap(), expected);
        }
    }

    #[test]
    fn a_code_page_is_decoded_by_name() {
        for (label, bytes) in [
            ("windows-1252", &b"Zo\xeb \x80"[..]),
            ("windows-1251", b"\xc6\xf3\xea"),
            ("CP932", b"\x8e\x9e"),
            ("gbk", b"\xd6\xd0"),
            ("utf-16le", b"a\0\xac\x20"),
        ] {
            let encoding = encoding(label).unwrap();
            let mut text = String::new();
            open(Box::new(bytes), Some(encoding)).unwrap().read_to_string(&mut text).unwrap();
            assert_eq!(text, encoding.decode(bytes).0, "{label}");
        }
    }

    #[test]
    fn bytes_outside_of_a_code_page_are_rejected() {
        let mut text = String::new();
        let error = open(Box::new(&b"ok\n\xff\xff"[..]), Some(encoding_rs::SHIFT_JIS))
            .unwrap()
            .read_to_string(&mut text)
            .unwrap_err();
        assert!(error.to_string().contains("the input is not Shift_JIS: specify the correct --encoding"), "{error}");
        assert!(encoding("cp437").unwrap_err().contains("such as windows-1252"));
    }

    #[test]
    fn unsupported_formats_are_reported_with_a_remedy() {
        let cut = gzip(&TEXT.as_bytes().repeat(100));
        for (bytes, reason) in [
            (b"PK\x03\x04\x14\0\x06\0".to_vec(), "an Excel workbook or a zip archive: `leat load` reads"),
            (b"\xfd7zXZ\0\0\x04".to_vec(), "compressed with xz: unpack it"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "in UTF-32"),
            (cut[..cut.len() / 2].to_vec(), "the gzip data is corrupt or truncated"),
            (b"SELECT 1;\nSELECT 'Zo\xeb';".to_vec(), "line 2: the byte EB after \"SELECT 'Zo\" is not UTF-8"),
        ] {
            let error = text(bytes).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
