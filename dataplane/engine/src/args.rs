//! Arguments of a command, the name of the command first.
//! Borrowed arguments are read from the buffer that the socket filled; nothing is copied.

use std::ops::{Index, Range};

/// Arguments in a borrowed buffer.
#[derive(Debug, Clone, Copy)]
pub struct Args<'a> {
    buffer: &'a [u8],
    parts: &'a [Range<usize>],
}

impl<'a> Args<'a> {
    /// Creates arguments from ranges of `buffer`, which must contain all of them.
    pub fn new(buffer: &'a [u8], parts: &'a [Range<usize>]) -> Self {
        Self { buffer, parts }
    }

    /// Number of arguments, the command's name included.
    pub fn len(&self) -> usize {
        self.parts.len()
    }

    /// Whether there are no arguments, not even a name.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the argument at an index.
    pub fn get(&self, index: usize) -> Option<&'a [u8]> {
        self.parts.get(index).map(|part| &self.buffer[part.clone()])
    }

    /// Returns the arguments from an index on; none if there are fewer.
    pub fn from(&self, index: usize) -> Args<'a> {
        Args {
            buffer: self.buffer,
            parts: self.parts.get(index..).unwrap_or(&[]),
        }
    }

    /// Returns the first `count` arguments; all if there are fewer.
    pub fn up_to(&self, count: usize) -> Args<'a> {
        Args {
            buffer: self.buffer,
            parts: self.parts.get(..count).unwrap_or(self.parts),
        }
    }

    /// Iterates over the arguments.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + DoubleEndedIterator + Clone + use<'a> {
        let buffer = self.buffer;
        self.parts.iter().map(move |part| &buffer[part.clone()])
    }

    /// Total bytes of all arguments.
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(Range::len).sum()
    }

    /// Copies the arguments into a buffer of their own, as a queued transaction needs them.
    pub fn to_owned(&self) -> OwnedArgs {
        self.iter().collect()
    }
}

impl Index<usize> for Args<'_> {
    type Output = [u8];

    /// Panics if there is no such argument: use it only where the command's arity guarantees one.
    fn index(&self, index: usize) -> &[u8] {
        &self.buffer[self.parts[index].clone()]
    }
}

/// Arguments in an owned buffer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnedArgs {
    buffer: Vec<u8>,
    parts: Vec<Range<usize>>,
}

impl OwnedArgs {
    /// Removes all arguments and keeps the capacity.
    pub fn clear(&mut self) {
        self.buffer.clear();
        self.parts.clear();
    }

    /// Appends an argument.
    pub fn push(&mut self, arg: &[u8]) {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(arg);
        self.parts.push(start..self.buffer.len());
    }

    /// Borrows the arguments.
    pub fn as_args(&self) -> Args<'_> {
        Args::new(&self.buffer, &self.parts)
    }
}

impl<A: AsRef<[u8]>> FromIterator<A> for OwnedArgs {
    fn from_iter<I: IntoIterator<Item = A>>(args: I) -> Self {
        let mut owned = Self::default();
        for arg in args {
            owned.push(arg.as_ref());
        }
        owned
    }
}
