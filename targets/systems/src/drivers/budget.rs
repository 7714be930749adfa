//! Limits the memory that responses take while they are read and parsed.

use cluster::TOO_LARGE;
use std::fmt::Display;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The size of the longest response that is accepted from a server, in bytes.
const MAX_RESPONSE: usize = 64 << 20;
/// The size of all responses that are being read at one time.
const MAX_OF_ALL: usize = 256 << 20;
/// So much of each response does not count for [`MAX_OF_ALL`], so that a flood spoils no usual response.
const FREE: usize = 64 << 10;
/// The memory of a parsed item, without its text.
pub const ITEM: usize = 32;
/// The memory of the smallest map with an entry.
const OBJECT: usize = 640;
/// The estimated memory of the largest tree of JSON.
const MAX_TREE: usize = 128 << 20;

static ALL: AtomicUsize = AtomicUsize::new(0);

/// What one response has taken. Dropping it returns that to the others.
#[derive(Debug)]
pub struct Budget {
    taken: usize,
    all: &'static AtomicUsize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { taken: 0, all: &ALL }
    }
}

impl Budget {
    /// Takes room for more bytes of the response.
    ///
    /// # Errors
    /// If there is none.
    pub fn take(&mut self, bytes: usize) -> io::Result<()> {
        if bytes > MAX_RESPONSE - self.taken {
            return Err(too_large(format!("it has more than {} MiB", MAX_RESPONSE >> 20)));
        }
        let before = self.counted();
        self.taken += bytes;
        let added = self.counted() - before;
        if added > 0 && self.all.fetch_add(added, Ordering::Relaxed) + added > MAX_OF_ALL {
            return Err(too_large(format!("all clients together read more than {} MiB", MAX_OF_ALL >> 20)));
        }
        Ok(())
    }

    fn counted(&self) -> usize {
        self.taken.saturating_sub(FREE)
    }
}

impl Drop for Budget {
    fn drop(&mut self) {
        self.all.fetch_sub(self.counted(), Ordering::Relaxed);
    }
}

/// Returns the error for a response that exceeds a limit.
pub fn too_large(why: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{TOO_LARGE}: {why}"))
}

/// Checks a text before it is parsed as JSON, because a tree can take a hundred times the memory of its text.
///
/// # Errors
/// If it is a list or an object with too many items.
pub fn check_tree(text: &[u8]) -> io::Result<()> {
    if text.len() < MAX_TREE / OBJECT || !matches!(text.trim_ascii_start(), [b'[' | b'{', ..]) {
        return Ok(());
    }
    let mut memory = 0;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for byte in text {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b',' => memory += ITEM,
            b':' => memory += 2 * ITEM,
            b'[' => memory += 4 * ITEM,
            b'{' => memory += OBJECT,
            _ => {}
        }
        if memory > MAX_TREE {
            return Err(too_large(format!("its JSON would take more than {} MiB of memory", MAX_TREE >> 20)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_limited_alone_and_together_but_small_ones_always_pass() {
        static ALL: AtomicUsize = AtomicUsize::new(0);
        let taking = |bytes| {
            let mut budget = Budget { taken: 0, all: &ALL };
            budget.take(bytes).map(|()| budget)
        };
        assert!(taking(MAX_RESPONSE + 1).is_err() && taking(usize::MAX).is_err());

        let mut large: Vec<_> = (0..4).map(|_| taking(MAX_RESPONSE).unwrap()).collect();
        assert!(large[0].take(1).is_err());
        assert!(taking(1 << 20).unwrap_err().to_string().contains("all clients"));
        assert!(taking(FREE).is_ok());
        drop(large);
        assert_eq!(ALL.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn only_the_structure_of_json_counts() {
        let list = |item: &str| check_tree(format!("[{}1]", item.repeat(200_000)).as_bytes());
        assert!(list(r#"{"id":1},"#).is_err());
        assert!(list("[[[[[[1]]]]]],").is_err());
        assert!(list(r#""\\",{"":1},"#).is_err());
        assert!(list("1234567,").is_ok());
        assert!(list(r#""\"{{","#).is_ok());
        assert!(check_tree("text {".repeat(300_000).as_bytes()).is_ok());
    }
}
