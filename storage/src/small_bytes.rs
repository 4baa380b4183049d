//! A list of bytes that needs no allocation while it is short, as most keys and many values are.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};

use bytes::Bytes;

/// With the length and the tag of the variant, these bytes fill one line of the CPU's cache.
const INLINE_BYTES: usize = 62;

/// A key of the state or of the log.
pub type Key = SmallBytes;

/// A list of bytes. It compares and hashes like a slice.
#[derive(Clone)]
pub struct SmallBytes(Place);

#[derive(Clone)]
enum Place {
    Inline(u8, [u8; INLINE_BYTES]),
    Heap(Vec<u8>),
}

impl SmallBytes {
    /// Returns an empty list.
    pub const fn new() -> SmallBytes {
        SmallBytes(Place::Inline(0, [0; INLINE_BYTES]))
    }

    /// Returns the bytes.
    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        match &self.0 {
            Place::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Place::Heap(bytes) => bytes,
        }
    }

    /// Appends a byte.
    #[inline]
    pub fn push(&mut self, byte: u8) {
        self.extend_from_slice(&[byte]);
    }

    /// Appends bytes.
    #[inline]
    pub fn extend_from_slice(&mut self, more: &[u8]) {
        if let Place::Inline(len, bytes) = &mut self.0
            && let Some(room) = bytes.get_mut(usize::from(*len)..usize::from(*len) + more.len())
        {
            room.copy_from_slice(more);
            *len += more.len() as u8;
        } else {
            self.extend_on_heap(more);
        }
    }

    #[inline(never)]
    fn extend_on_heap(&mut self, more: &[u8]) {
        if let Place::Heap(bytes) = &mut self.0 {
            return bytes.extend_from_slice(more);
        }
        // The end of a name, and further fields, usually follow.
        let mut bytes = Vec::with_capacity(self.len() + more.len() + 16);
        bytes.extend_from_slice(self);
        bytes.extend_from_slice(more);
        self.0 = Place::Heap(bytes);
    }

    /// Keeps at most the first `most` bytes.
    pub fn truncate(&mut self, most: usize) {
        match &mut self.0 {
            Place::Inline(len, _) => *len = (*len).min(u8::try_from(most).unwrap_or(u8::MAX)),
            Place::Heap(bytes) => bytes.truncate(most),
        }
    }

    /// Returns the same list with these bytes at its end.
    #[inline]
    #[must_use]
    pub fn with(mut self, more: &[u8]) -> SmallBytes {
        self.extend_from_slice(more);
        self
    }
}

impl Default for SmallBytes {
    fn default() -> SmallBytes {
        SmallBytes::new()
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl DerefMut for SmallBytes {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.0 {
            Place::Inline(len, bytes) => &mut bytes[..usize::from(*len)],
            Place::Heap(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for SmallBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Borrow<[u8]> for SmallBytes {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl<T: AsRef<[u8]> + ?Sized> PartialEq<T> for SmallBytes {
    #[inline]
    fn eq(&self, other: &T) -> bool {
        self.as_slice() == other.as_ref()
    }
}

impl PartialEq<SmallBytes> for Vec<u8> {
    fn eq(&self, other: &SmallBytes) -> bool {
        other == self
    }
}

impl PartialEq<SmallBytes> for [u8] {
    fn eq(&self, other: &SmallBytes) -> bool {
        other == self
    }
}

impl PartialEq<SmallBytes> for &[u8] {
    fn eq(&self, other: &SmallBytes) -> bool {
        other == self
    }
}

impl PartialEq<SmallBytes> for Bytes {
    fn eq(&self, other: &SmallBytes) -> bool {
        other == self
    }
}

impl Eq for SmallBytes {}

impl Ord for SmallBytes {
    #[inline]
    fn cmp(&self, other: &SmallBytes) -> Ordering {
        self.as_slice().cmp(other)
    }
}

impl PartialOrd for SmallBytes {
    fn partial_cmp(&self, other: &SmallBytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for SmallBytes {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.as_slice().hash(hasher);
    }
}

impl fmt::Debug for SmallBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_slice().fmt(f)
    }
}

impl<'a> Extend<&'a u8> for SmallBytes {
    fn extend<I: IntoIterator<Item = &'a u8>>(&mut self, bytes: I) {
        bytes.into_iter().for_each(|byte| self.push(*byte));
    }
}

impl From<&[u8]> for SmallBytes {
    #[inline]
    fn from(bytes: &[u8]) -> SmallBytes {
        SmallBytes::new().with(bytes)
    }
}

impl<const N: usize> From<[u8; N]> for SmallBytes {
    fn from(bytes: [u8; N]) -> SmallBytes {
        SmallBytes::new().with(&bytes)
    }
}

impl<const N: usize> From<&[u8; N]> for SmallBytes {
    fn from(bytes: &[u8; N]) -> SmallBytes {
        SmallBytes::new().with(bytes)
    }
}

impl From<Vec<u8>> for SmallBytes {
    fn from(bytes: Vec<u8>) -> SmallBytes {
        SmallBytes(Place::Heap(bytes))
    }
}

impl From<Bytes> for SmallBytes {
    fn from(bytes: Bytes) -> SmallBytes {
        SmallBytes::from(&bytes[..])
    }
}

impl From<SmallBytes> for Vec<u8> {
    fn from(bytes: SmallBytes) -> Vec<u8> {
        match bytes.0 {
            Place::Inline(..) => bytes.to_vec(),
            Place::Heap(bytes) => bytes,
        }
    }
}

impl From<SmallBytes> for Bytes {
    fn from(bytes: SmallBytes) -> Bytes {
        match bytes.0 {
            // One allocation has both the bytes and the count of their references.
            Place::Inline(..) => Bytes::from_owner(bytes),
            Place::Heap(bytes) => bytes.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_like_a_vector_on_both_sides_of_the_inline_size() {
        let all: Vec<u8> = (0..=u8::MAX).chain(0..=u8::MAX).collect();
        for first in [0, 1, INLINE_BYTES - 1, INLINE_BYTES, INLINE_BYTES + 1, 256] {
            for end in [first, first + 1, first + INLINE_BYTES, all.len()] {
                let mut list = SmallBytes::from(&all[..first]).with(&all[first..end]);
                assert_eq!(Vec::from(list.clone()), all[..end]);
                assert_eq!(Bytes::from(list.clone()), all[..end]);
                assert_eq!(list.cmp(&all[..first].to_vec().into()), end.cmp(&first));
                list.truncate(256);
                assert_eq!(list, all[..end.min(256)]);
                list.truncate(first);
                list.push(7);
                assert_eq!(list, [&all[..first], &[7]].concat());
            }
        }
    }
}
