//! The formats of kernel files. Each processor has its own.

use regex::bytes::Regex;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::process::{Command, Stdio};

/// What a kernel file contains.
#[derive(Debug, PartialEq, Eq)]
pub struct KernelImage {
    /// The kernel's release, such as `6.1.0-18-amd64`.
    pub release: String,
    /// The kernel without compression, if the file is compressed in a way that not every QEMU supports.
    pub unpacked: Option<Vec<u8>>,
}

/// Reads the release from the header of a kernel for x86-64, as Documentation/x86/boot.rst of Linux describes
/// it.
pub fn read_x86_64(mut kernel: File) -> io::Result<Option<KernelImage>> {
    // The setup header has the magic number `HdrS` at 0x202. Its field `kernel_version` at 0x20e holds the
    // offset of the version text, less 0x200. That text begins with the release.
    let mut header = Vec::new();
    (&kernel).take(0x210).read_to_end(&mut header)?;
    if header.get(0x202..0x206) != Some(b"HdrS") || header.len() < 0x210 {
        return Ok(None);
    }
    let version_offset = u16::from_le_bytes([header[0x20e], header[0x20f]]);
    kernel.seek(SeekFrom::Start(u64::from(version_offset) + 0x200))?;
    let mut text = Vec::new();
    kernel.take(100).read_to_end(&mut text)?;
    let text = String::from_utf8_lossy(&text).into_owned();
    let release = text.split([' ', '\0']).next().filter(|release| !release.is_empty());
    Ok(release.map(|release| KernelImage { release: release.to_owned(), unpacked: None }))
}

/// Reads a kernel for ARM64. Its header has no release, but the kernel contains the text that it prints
/// first. Documentation/arm64/booting.rst of Linux describes the format. The file may be compressed as a
/// whole, or it is a program for EFI that contains the compressed kernel
/// (drivers/firmware/efi/libstub/zboot-header.S).
pub fn read_arm64(mut file: File) -> io::Result<Option<KernelImage>> {
    let mut contents = Vec::new();
    file.read_to_end(&mut contents)?;
    // A gzip file begins with 1f 8b, and an EFI program with `MZ`.
    let unpacked = if contents.starts_with(&[0x1f, 0x8b]) {
        file.rewind()?;
        Some(unpack("gzip", file)?)
    } else if contents.starts_with(b"MZ") && contents.get(4..8) == Some(b"zimg") {
        Some(unpack_efi_program(&contents)?)
    } else {
        None
    };
    let kernel = unpacked.as_ref().unwrap_or(&contents);
    // The header of an uncompressed kernel has this magic number.
    if kernel.get(0x38..0x3c) != Some(b"ARM\x64") {
        return Ok(None);
    }
    let first_text = Regex::new(r"Linux version ([0-9][!-~]*) \(").expect("it is a valid expression");
    let release = first_text.captures(kernel).map(|found| String::from_utf8_lossy(&found[1]).into_owned());
    Ok(release.map(|release| KernelImage { release, unpacked }))
}

/// Returns the compressed kernel in a program for EFI. The header has its offset at byte 8 and its size at
/// byte 12.
fn packed_kernel(program: &[u8]) -> Option<&[u8]> {
    let begin = u32::from_le_bytes(*program.get(8..)?.first_chunk()?);
    let size = u32::from_le_bytes(*program.get(12..)?.first_chunk()?);
    program.get(usize::try_from(begin).ok()?..)?.get(..usize::try_from(size).ok()?)
}

/// Returns the kernel in a program for EFI. Its header names the format of the compression.
fn unpack_efi_program(program: &[u8]) -> io::Result<Vec<u8>> {
    let packed = packed_kernel(program).ok_or_else(|| io::Error::other("its header is damaged"))?;
    let format = program.get(24..56).and_then(|text| text.split(|byte| *byte == 0).next());
    let unpacker = match format {
        Some(b"gzip") => "gzip",
        Some(b"zstd" | b"zstd22") => "zstd",
        Some(b"xz" | b"xzkern") => "xz",
        other => {
            let name = String::from_utf8_lossy(other.unwrap_or_default()).into_owned();
            return Err(io::Error::other(format!("its compression {name:?} is not supported")));
        }
    };
    let mut file = tempfile::tempfile()?;
    file.write_all(packed)?;
    file.rewind()?;
    unpack(unpacker, file)
}

/// Unpacks a file with a program, such as `gzip`.
pub fn unpack(program: &str, file: File) -> io::Result<Vec<u8>> {
    let output = Command::new(program).arg("-dc").stdin(Stdio::from(file)).output();
    let output =
        output.map_err(|error| io::Error::other(format!("{program} is needed to unpack it: {error}")))?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    Ok(output.stdout)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;

    const RELEASE: &str = "6.1.0-18-cloud-arm64";

    fn read(contents: &[u8]) -> io::Result<Option<KernelImage>> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(contents).unwrap();
        file.rewind().unwrap();
        read_arm64(file)
    }

    /// Returns a kernel for ARM64 without code.
    fn kernel() -> Vec<u8> {
        let mut kernel = vec![0; 0x100];
        kernel[..2].copy_from_slice(b"MZ");
        kernel[0x38..0x3c].copy_from_slice(b"ARM\x64");
        kernel.extend(b"%s version %s (%s)\0Linux version unknown (\0");
        kernel.extend(format!("Linux version {RELEASE} (debian-kernel@lists.debian.org)").bytes());
        kernel
    }

    fn gzip(data: &[u8]) -> Vec<u8> {
        let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
        packer.write_all(data).unwrap();
        packer.finish().unwrap()
    }

    /// Returns a program for EFI that contains compressed data.
    fn efi_program(packed: &[u8], format: &str) -> Vec<u8> {
        let mut program = b"MZ\0\0zimg".to_vec();
        program.extend(0x50_u32.to_le_bytes());
        program.extend((packed.len() as u32).to_le_bytes());
        program.resize(24, 0);
        program.extend(format.bytes());
        program.resize(0x50, 0);
        program.extend(packed);
        program.extend(b"the size of the kernel");
        program
    }

    #[test]
    fn kernels_for_arm64_are_read_in_every_format() {
        let kernel = kernel();
        let release = RELEASE.to_owned();
        let plain = KernelImage { release: release.clone(), unpacked: None };
        assert_eq!(read(&kernel).unwrap(), Some(plain));
        let unpacked = KernelImage { release, unpacked: Some(kernel.clone()) };
        let packed = gzip(&kernel);
        for file in [packed.clone(), efi_program(&packed, "gzip")] {
            assert_eq!(read(&file).unwrap().as_ref(), Some(&unpacked));
        }
    }

    #[test]
    fn other_files_are_no_kernels_for_arm64() {
        for file in [&b""[..], b"MZ", b"text", &[0; 0x300], &gzip(b"text"), &kernel()[..0x100]] {
            assert_eq!(read(file).unwrap(), None);
        }
        let program = efi_program(&gzip(&kernel()), "gzip");
        for (file, why) in [
            (&program[..0x60], "damaged"),
            (&program[..10], "damaged"),
            (&efi_program(b"", "lzo"), "\"lzo\" is not supported"),
            (&efi_program(b"text", "gzip"), "gzip"),
        ] {
            let refused = read(file).unwrap_err().to_string();
            assert!(refused.contains(why), "{refused}");
        }
    }
}
