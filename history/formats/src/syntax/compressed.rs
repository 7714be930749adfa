//! Opens compressed histories.

use super::encoding;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};

/// The size of the read buffer.
pub(crate) const CHUNK: usize = 256 << 10;

/// The number of bytes that decide how a file is compressed and encoded.
const HEAD: u64 = 8 << 10;

/// Opens a history file for [`scan`](crate::scan): decompresses gzip and zstd, decodes UTF-16, and
/// drops byte order marks. A binary history is only decompressed.
///
/// # Errors
/// If the source cannot be read, or has the header of a compressed file but is corrupt.
pub fn open<'s>(source: impl Read + Send + 's) -> io::Result<Box<dyn BufRead + Send + 's>> {
    encoding::decode(decompressed(source)?)
}

/// Returns the content of a source that may be compressed with gzip or zstd.
///
/// # Errors
/// Those of [`open`].
pub fn decompressed<'s>(source: impl Read + Send + 's) -> io::Result<Box<dyn BufRead + Send + 's>> {
    decompress(Box::new(source))
}

fn decompress<'s>(source: Box<dyn Read + Send + 's>) -> io::Result<Box<dyn BufRead + Send + 's>> {
    let mut source = buffer_head(source)?;
    Ok(match source.fill_buf()? {
        // The magic number of gzip.
        [0x1f, 0x8b, ..] => Box::new(buffer_head(flate2::bufread::MultiGzDecoder::new(source))?),
        // The magic numbers of a zstd frame, and of a skippable frame, with which `pzstd` begins a file.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Box::new(buffer_head(Zstd { source, decoder: FrameDecoder::new() })?)
        }
        _ => Box::new(source),
    })
}

/// Returns a buffered source. Its buffer already holds the first 8 KiB, even if a pipe delivers them in small
/// pieces.
pub(crate) fn buffer_head<S: Read>(mut source: S) -> io::Result<BufReader<Chain<Cursor<Vec<u8>>, S>>> {
    let mut head = Vec::new();
    source.by_ref().take(HEAD).read_to_end(&mut head)?;
    Ok(BufReader::with_capacity(CHUNK, Cursor::new(head).chain(source)))
}

/// Decompresses zstd. Like gzip, a file may have several parts, which are called frames: it was compressed by
/// several threads, or is several files joined.
struct Zstd<S> {
    source: S,
    /// The decoder of the current frame.
    decoder: FrameDecoder,
}

impl<S: BufRead> Zstd<S> {
    /// Starts the next frame with content. Returns false at the end of the file.
    fn next_frame(&mut self) -> io::Result<bool> {
        while !self.source.fill_buf()?.is_empty() {
            match self.decoder.init(&mut self.source) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let length = u64::from(length);
                    if io::copy(&mut self.source.by_ref().take(length), &mut io::sink())? < length {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(false)
    }

    /// Compares the content of a finished frame with its checksum, if it has one.
    fn verify(&self) -> io::Result<()> {
        match self.decoder.get_checksum_from_data() {
            Some(_) if self.decoder.get_checksum_from_data() != self.decoder.get_calculated_checksum() => {
                let why = "the compressed file is damaged: its checksum is wrong";
                Err(io::Error::new(io::ErrorKind::InvalidData, why))
            }
            _ => Ok(()),
        }
    }
}

impl<S: BufRead> Read for Zstd<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.decoder.can_collect() == 0 {
            if !self.decoder.is_finished() {
                let decoded =
                    self.decoder.decode_blocks(&mut self.source, BlockDecodingStrategy::UptoBlocks(1));
                decoded.map_err(io::Error::other)?;
                continue;
            }
            self.verify()?;
            if !self.next_frame()? {
                return Ok(0);
            }
        }
        self.decoder.read(into)
    }
}
