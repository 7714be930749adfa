//! Leaves out long runs of zeros, of which the data directories of many databases mostly consist.
//!
//! The stream is cut into blocks of at most 64 KiB. Each block is sent as its length (32 bits,
//! little-endian), followed by its bytes. A block of zeros is sent as its length alone, with the highest bit
//! set. [`SparseWriter`] turns blocks of zeros into holes of a file.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};

/// Data is examined in blocks of this size.
const BLOCK: usize = 64 << 10;
/// The bit in the length of a block that says that it contains only zeros and is left out.
const ZEROS: u32 = 1 << 31;

/// Collects what is written into blocks.
struct Blocks(Vec<u8>);

impl Blocks {
    /// Takes as many bytes as fit, and calls `finished` when the block is complete.
    fn add(&mut self, bytes: &[u8], finished: impl FnOnce(&[u8]) -> io::Result<()>) -> io::Result<usize> {
        let count = bytes.len().min(BLOCK - self.0.len());
        self.0.extend_from_slice(&bytes[..count]);
        if self.0.len() == BLOCK {
            self.end(finished)?;
        }
        Ok(count)
    }

    fn end(&mut self, finished: impl FnOnce(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let written = if self.0.is_empty() { Ok(()) } else { finished(&self.0) };
        self.0.clear();
        written
    }
}

fn is_zero(block: &[u8]) -> bool {
    block.iter().all(|byte| *byte == 0)
}

/// Shortens what is written to it: a block of 64 KiB that contains only zeros becomes four bytes. Other
/// blocks stay as they are. [`ZeroDecompressor`] reads the result.
pub struct ZeroCompressor<W> {
    to: W,
    block: Blocks,
}

impl<W: Write> ZeroCompressor<W> {
    /// Creates a writer that writes the shortened data to `to`.
    pub fn new(to: W) -> ZeroCompressor<W> {
        ZeroCompressor { to, block: Blocks(Vec::with_capacity(BLOCK)) }
    }
}

fn write_shortened(to: &mut impl Write, block: &[u8]) -> io::Result<()> {
    let length = block.len() as u32;
    if is_zero(block) {
        return to.write_all(&(length | ZEROS).to_le_bytes());
    }
    to.write_all(&length.to_le_bytes())?;
    to.write_all(block)
}

impl<W: Write> Write for ZeroCompressor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.block.add(bytes, |block| write_shortened(&mut self.to, block))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.block.end(|block| write_shortened(&mut self.to, block))?;
        self.to.flush()
    }
}

/// Reads data that [`ZeroCompressor`] wrote, with all blocks of zeros restored.
pub struct ZeroDecompressor<R> {
    from: R,
    /// The number of bytes that remain of the current block.
    remaining: usize,
    /// Whether the current block has only zeros, and so was left out.
    is_zeros: bool,
}

impl<R: Read> ZeroDecompressor<R> {
    /// Creates a reader of the shortened data in `from`.
    pub fn new(from: R) -> ZeroDecompressor<R> {
        ZeroDecompressor { from, remaining: 0, is_zeros: false }
    }
}

impl<R: Read> Read for ZeroDecompressor<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.remaining == 0 {
            let mut length = [0; 4];
            self.from.read_exact(&mut length)?;
            let length = u32::from_le_bytes(length);
            self.remaining = (length & !ZEROS) as usize;
            self.is_zeros = length & ZEROS != 0;
        }

        let wanted = buffer.len().min(self.remaining);
        let count = if self.is_zeros {
            buffer[..wanted].fill(0);
            wanted
        } else {
            self.from.read(&mut buffer[..wanted])?
        };
        self.remaining -= count;
        Ok(count)
    }
}

/// Writes a sparse file: blocks of zeros become holes, which take no space on the disk.
pub struct SparseWriter<'f> {
    to: &'f File,
    block: Blocks,
}

impl<'f> SparseWriter<'f> {
    /// Copies everything from `from` into the empty file `to`.
    pub fn copy(from: &mut impl Read, to: &'f File) -> io::Result<()> {
        let mut sparse = SparseWriter { to, block: Blocks(Vec::with_capacity(BLOCK)) };
        let size = io::copy(from, &mut sparse)?;
        sparse.flush()?;
        // A hole at the end is not part of the file yet.
        to.set_len(size)
    }
}

fn write_sparse(mut to: &File, block: &[u8]) -> io::Result<()> {
    if !is_zero(block) {
        return to.write_all(block);
    }
    to.seek(SeekFrom::Current(block.len() as i64))?;
    Ok(())
}

impl Write for SparseWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.block.add(bytes, |block| write_sparse(self.to, block))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.block.end(|block| write_sparse(self.to, block))
    }
}
