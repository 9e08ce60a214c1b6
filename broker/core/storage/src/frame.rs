//! The envelope of Leat's small metadata files: magic, kind, version, length, CRC-32 (docs/internals/disk.md,
//! "Small files"). In this module "frame" means that envelope, not the frame of a log entry.

use std::io::ErrorKind;
use std::path::Path;

use crate::error::{Error, Result};
use crate::fs::{self, Fs, Mode};

pub(crate) const HEADER_LEN: usize = 20;
const MAGIC: [u8; 4] = *b"LEAT";
const VERSION: u16 = 1;

/// The type of a metadata file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Kind([u8; 4]);

impl Kind {
    pub(crate) const META: Self = Self(*b"META");
    pub(crate) const CLUSTER: Self = Self(*b"CLUS");
    pub(crate) const BOOT: Self = Self(*b"BOOT");
    pub(crate) const HARD_STATES: Self = Self(*b"BLLT");
    pub(crate) const LOST_VOTES: Self = Self(*b"LOST");
    pub(crate) const STRAYS: Self = Self(*b"STRY");
    pub(crate) const CHECKPOINT: Self = Self(*b"CKPT");
    pub(crate) const MANIFEST: Self = Self(*b"MNFT");
    pub(crate) const INVENTORY: Self = Self(*b"INVT");
    pub(crate) const INCARNATIONS: Self = Self(*b"INCA");
    pub(crate) const RESTORING: Self = Self(*b"RSTR");
    pub(crate) const SCRUB: Self = Self(*b"SCRB");
    pub(crate) const CLOCK_LAG: Self = Self(*b"CLAG");
    pub(crate) const QUARANTINE: Self = Self(*b"QRNT");
    pub(crate) const CONNECTOR_KEYS: Self = Self(*b"CKEY");
    pub(crate) const JOURNAL: Self = Self(*b"JRNL");

    const ALL: [Self; 16] = [
        Self::META,
        Self::CLUSTER,
        Self::BOOT,
        Self::HARD_STATES,
        Self::LOST_VOTES,
        Self::STRAYS,
        Self::CHECKPOINT,
        Self::MANIFEST,
        Self::INVENTORY,
        Self::INCARNATIONS,
        Self::RESTORING,
        Self::SCRUB,
        Self::CLOCK_LAG,
        Self::QUARANTINE,
        Self::CONNECTOR_KEYS,
        Self::JOURNAL,
    ];
}

/// Returns `body` preceded by the envelope header.
pub(crate) fn encode(kind: Kind, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_LEN + body.len());
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&kind.0);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&[0, 0]);
    out.extend_from_slice(&(body.len() as u32).to_be_bytes());
    out.extend_from_slice(&checksum(&out, body).to_be_bytes());
    out.extend_from_slice(body);
    out
}

/// Returns the body of the frame at the start of `bytes`, and the bytes after the frame.
pub(crate) fn decode<'a>(path: &Path, kind: Kind, bytes: &'a [u8]) -> Result<(&'a [u8], &'a [u8])> {
    let Some((header, rest)) = bytes.split_at_checked(HEADER_LEN) else {
        return Err(Error::corrupt(path, bytes.len() as u64, format!("it ends within its {HEADER_LEN}-byte header")));
    };
    let mut header_fields = FieldReader::new(path, header);
    if header_fields.array::<4>()? != MAGIC || header_fields.array::<4>()? != kind.0 {
        let kind = String::from_utf8_lossy(&kind.0).into_owned();
        return Err(Error::corrupt(path, 0, format!("it does not begin with LEAT{kind}")));
    }
    let version = header_fields.u16()?;
    if version > VERSION && !has_flipped_version(header, rest, version) {
        return Err(Error::NewerFormat { path: path.to_owned(), found: version.into(), known: VERSION.into() });
    }
    header_fields.u16()?;
    let len = header_fields.u32()?;
    let crc = header_fields.u32()?;
    if len as usize > rest.len() {
        return Err(Error::corrupt(path, 12, format!("its length {len} is more than the file holds")));
    }
    let (body, rest) = rest.split_at(len as usize);
    if checksum(&header[..16], body) != crc {
        return Err(Error::corrupt(path, 16, "its CRC-32 does not match"));
    }
    Ok((body, rest))
}

/// Whether the version is one bit away from this release's, with which the checksum would match.
fn has_flipped_version(header: &[u8], rest: &[u8], version: u16) -> bool {
    let len = u32::from_be_bytes([header[12], header[13], header[14], header[15]]) as usize;
    let original = [&header[..8], &VERSION.to_be_bytes()[..], &header[10..16]].concat();
    (version ^ VERSION).is_power_of_two()
        && rest.get(..len).is_some_and(|body| checksum(&original, body).to_be_bytes()[..] == header[16..])
}

fn checksum(header: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(body);
    hasher.finalize()
}

/// Reads a file that consists of one frame and returns its body; `None` if there is no file.
pub(crate) fn load(fs: &dyn Fs, path: &Path, kind: Kind) -> Result<Option<Vec<u8>>> {
    let Some(mut bytes) = read(fs, path)? else {
        return Ok(None);
    };
    let (body, rest) = decode(path, kind, &bytes)?;
    if !rest.is_empty() {
        return Err(Error::corrupt(path, (bytes.len() - rest.len()) as u64, "bytes follow its frame"));
    }
    let len = body.len();
    bytes.drain(..HEADER_LEN);
    bytes.truncate(len);
    Ok(Some(bytes))
}

/// Reads a whole metadata file; `None` if it does not exist.
pub(crate) fn read(fs: &dyn Fs, path: &Path) -> Result<Option<Vec<u8>>> {
    let file = match fs.open(path, Mode::Read) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        other => other.map_err(|e| Error::io("open", path, e))?,
    };
    let len = file.stat().map_err(|e| Error::io("stat", path, e))?.len;
    let mut bytes = vec![0; usize::try_from(len).map_err(|_| Error::corrupt(path, len, "it is too long"))?];
    fs::read_exact_at(&*file, &mut bytes, 0).map_err(|e| Error::io("read", path, e))?;
    Ok(Some(bytes))
}

/// Whether `bytes` could be the start of one of Leat's metadata files. They may be shorter than the
/// magic and kind.
pub(crate) fn is_magic_prefix(bytes: &[u8]) -> bool {
    Kind::ALL.iter().any(|kind| [MAGIC, kind.0].concat().iter().zip(bytes).all(|(known, byte)| known == byte))
}

/// Identifies one of Leat's metadata files by its first bytes; `None` for any other file or a
/// missing one.
pub(crate) fn kind_of(fs: &dyn Fs, path: &Path) -> Result<Option<Kind>> {
    let mut prefix = [0; 8];
    match fs.open(path, Mode::Read).and_then(|file| fs::read_full_at(&*file, &mut prefix, 0)) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => Ok(None),
        Err(e) => Err(Error::io("read", path, e)),
        Ok(_) => Ok(Kind::ALL.into_iter().find(|kind| prefix == *[MAGIC, kind.0].concat())),
    }
}

/// Reads fields from a frame body, with bounds checks.
#[derive(Debug)]
pub(crate) struct FieldReader<'a> {
    path: &'a Path,
    bytes: &'a [u8],
    position: usize,
}

impl<'a> FieldReader<'a> {
    pub(crate) fn new(path: &'a Path, bytes: &'a [u8]) -> Self {
        Self { path, bytes, position: 0 }
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        let remaining = &self.bytes[self.position..];
        let Some(field) = remaining.get(..len) else {
            return Err(Error::corrupt(
                self.path,
                self.position as u64,
                format!("a field of {len} bytes has only {} left", remaining.len()),
            ));
        };
        self.position += len;
        Ok(field)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut out = [0; N];
        out.copy_from_slice(self.take(N)?);
        Ok(out)
    }

    pub(crate) fn u8(&mut self) -> Result<u8> {
        Ok(self.array::<1>()?[0])
    }

    pub(crate) fn u16(&mut self) -> Result<u16> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    pub(crate) fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub(crate) fn i32(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    pub(crate) fn i64(&mut self) -> Result<i64> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        let len = self.u32()?;
        self.take(len as usize)
    }

    pub(crate) fn string(&mut self) -> Result<String> {
        let len = self.u16()?;
        let position = self.position as u64;
        String::from_utf8(self.take(len.into())?.to_vec())
            .map_err(|_| Error::corrupt(self.path, position, "a string is not UTF-8"))
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.position == self.bytes.len()
    }

    /// Fails if any bytes follow the last field.
    pub(crate) fn finish(self) -> Result<()> {
        match self.bytes.len() - self.position {
            0 => Ok(()),
            trailing_bytes => Err(Error::corrupt(
                self.path,
                self.position as u64,
                format!("{trailing_bytes} bytes follow the last field"),
            )),
        }
    }
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    out.extend_from_slice(bytes);
}

pub(crate) fn put_string(out: &mut Vec<u8>, string: &str) {
    out.extend_from_slice(&(string.len() as u16).to_be_bytes());
    out.extend_from_slice(string.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: Kind = Kind(*b"TEST");

    #[test]
    fn frame_golden_bytes() {
        let framed = encode(KIND, b"body");
        assert_eq!(framed[..16], *b"LEATTEST\0\x01\0\0\0\0\0\x04");
        assert_eq!(framed[16..20], 0x4FF6_253Fu32.to_be_bytes());
        assert_eq!(framed[20..], *b"body");
        assert_eq!(decode(Path::new("f"), KIND, &framed).unwrap(), (&b"body"[..], &b""[..]));
    }

    #[test]
    fn any_flipped_bit_or_truncation_is_detected() {
        let framed = encode(KIND, b"some body");
        for bit in 0..framed.len() * 8 {
            let mut bad = framed.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(Path::new("f"), KIND, &bad).is_err(), "bit {bit}");
        }
        for len in 0..framed.len() {
            assert!(decode(Path::new("f"), KIND, &framed[..len]).is_err(), "length {len}");
        }
    }
}
