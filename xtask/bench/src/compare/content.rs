//! Creates the content of large files with little CPU time and memory.

use bytes::Bytes;

use crate::bodies::Numbers;

/// Number of random bytes that are repeated to fill a large file. It is not a multiple of the chunk
/// size of nodes, so all chunks of a file differ. It is also so large that compression does not
/// find the repetitions.
const PATTERN_BYTES: usize = 8 * 1024 * 1024 + 8;
/// Number of bytes that are written or sent at once.
const PIECE_BYTES: usize = 256 * 1024;

/// Random bytes that are created only once.
#[derive(Clone, Debug)]
pub struct Content(Bytes);

impl Content {
    pub fn new() -> Content {
        let mut numbers = Numbers::new(0);
        let mut pattern = Vec::with_capacity(PATTERN_BYTES);
        while pattern.len() < PATTERN_BYTES {
            pattern.extend_from_slice(&numbers.next().to_le_bytes());
        }
        Content(pattern.into())
    }

    /// Returns pieces that have `size` bytes together.
    pub fn pieces(&self, size: usize) -> impl Iterator<Item = Bytes> + use<> {
        let pattern = self.0.clone();
        let mut sent = 0;
        std::iter::from_fn(move || {
            let start = sent % pattern.len();
            let length = PIECE_BYTES.min(size - sent).min(pattern.len() - start);
            sent += length;
            (length > 0).then(|| pattern.slice(start..start + length))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_have_the_requested_size_and_continue_the_pattern() {
        let content = Content::new();
        let size = 2 * PATTERN_BYTES + 5;
        let pieces: Vec<u8> = content.pieces(size).flatten().collect();
        assert_eq!(pieces.len(), size);
        assert!(pieces[..PATTERN_BYTES] == pieces[PATTERN_BYTES..2 * PATTERN_BYTES]);
        assert!(pieces[2 * PATTERN_BYTES..] == pieces[..5]);
        assert_eq!(content.pieces(0).count(), 0);
    }
}
