//! # AWS-LC in place of OpenSSL, for libssh2
//!
//! `ssh2` depends on `openssl-sys`, which needs OpenSSL's headers on the build machine, or perl and make to
//! build OpenSSL. This crate replaces `openssl-sys` (see `[patch.crates-io]` in the workspace's manifest): it
//! links AWS-LC, a library with OpenSSL's interface that libssh2 supports and that needs only a C compiler to
//! build. It links zlib statically in the same way, so that the program needs no library but libc at run
//! time.

use {aws_lc_sys as _, libz_sys as _};

/// Does nothing, because AWS-LC needs no initialisation. `libssh2-sys` calls this before anything else.
pub fn init() {}
