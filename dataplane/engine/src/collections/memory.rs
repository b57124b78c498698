//! Memory of allocations as the allocator rounds it up. A limit therefore holds for the memory that a shard takes, not for the bytes that
//! its tenants sent.

/// Bytes that an allocation takes: its size class in jemalloc. The classes are 8, the multiples of 16 up to 128, and four per doubling
/// above that.
pub(crate) const fn class_bytes(bytes: usize) -> usize {
    let step = match bytes {
        0 => return 0,
        1..=8 => 8,
        9..=128 => 16,
        _ => 1 << ((bytes - 1).ilog2() - 2),
    };
    bytes.div_ceil(step).saturating_mul(step)
}

/// Bytes that a shared allocation takes, including the two reference counts in front of the data.
pub(crate) const fn shared_bytes(bytes: usize) -> usize {
    class_bytes(2 * size_of::<usize>() + bytes)
}

/// Bytes that a `BTreeMap` or `BTreeSet` of the standard library takes for one more element, at most. A node has room for 11 elements, and
/// holds at least 5.
pub(crate) const fn tree_element_bytes<T>() -> usize {
    tree_node_bytes::<T>() / 5
}

/// Bytes that such a tree takes, at most.
pub(crate) const fn tree_bytes<T>(len: usize) -> usize {
    match len {
        0 => 0,
        _ => tree_node_bytes::<T>() + (len - 1) * tree_element_bytes::<T>(),
    }
}

const fn tree_node_bytes<T>() -> usize {
    class_bytes(16 + 11 * size_of::<T>())
}

/// Grows the capacity to at least `needed` bytes, rounded up to the allocator's size class.
pub(crate) fn reserve(bytes: &mut Vec<u8>, needed: usize) {
    if needed > bytes.capacity() {
        bytes.reserve_exact(class_bytes(needed) - bytes.len());
    }
}

/// Shrinks the buffer if less than half of its capacity is needed.
pub(crate) fn shrink(bytes: &mut Vec<u8>) {
    let enough = class_bytes(bytes.len());
    if enough < bytes.capacity() / 2 {
        bytes.shrink_to(enough);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allocation_takes_the_next_size_class() {
        let cases = [
            (0, 0),
            (1, 8),
            (8, 8),
            (9, 16),
            (17, 32),
            (33, 48),
            (128, 128),
            (129, 160),
            (161, 192),
            (256, 256),
            (257, 320),
            (1024, 1024),
            (1025, 1280),
            (8720, 10_240),
        ];
        for (bytes, class) in cases {
            assert_eq!(class_bytes(bytes), class, "{bytes}");
        }
    }
}
