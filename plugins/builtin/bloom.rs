//! Bloom filters that grow, with the commands of Redis: BF.ADD, BF.EXISTS and others.
//!
//! A full filter gets another layer with a lower error rate, so that the sum of all rates stays below the requested one (Almeida et al.:
//! Scalable Bloom Filters, 2007). Within a layer, all bits of an item are in one block (Putze et al.: Cache-, Hash- and Space-Efficient
//! Bloom Filters, 2007). The key is a hash with a field for each block that has a bit set. So an item costs the log one block, and no call
//! touches more than the blocks of its items, however large the filter is.
#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "sizes are positive, and below 2^50"
)]

use std::collections::HashMap;

use tenure_sdk::{Key, Result, Value, call, command, protocol};

/// Field that describes the filter. All other fields are numbers of blocks.
const HEADER: &str = "bloom";
const BLOCK_BYTES: usize = 128;
const BLOCK_BITS: f64 = 1024.0;

/// Maximum capacity of a layer, and maximum number of bits that an item sets.
const CAPACITY_MAX: u64 = 1 << 40;
const HASHES_MAX: u64 = 32;
/// Maximum number of blocks that a call reads and writes, so that it stays within the limits of a plugin.
const CALL_BLOCKS_MAX: usize = 50_000;
/// Number of blocks in one command, which can have 4096 arguments.
const BATCH_BLOCKS: usize = 2000;

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// Creates an empty filter.
#[command(name = "BF.RESERVE", write, fast, complexity = "O(1)")]
fn reserve(key: Key<'_>, error_rate: f64, capacity: u64, #[named] expansion: Option<u64>, nonscaling: bool) -> Result {
    let filter = Filter::new(error_rate, capacity, expansion, nonscaling)?;
    if Filter::load(key)?.is_some() {
        return Err("item exists".into());
    }
    filter.save(key)
}

/// Adds an item. Returns false if it may have been added before.
#[command(name = "BF.ADD", write, fast, complexity = "O(1) for each layer")]
fn add(key: Key<'_>, item: &[u8]) -> Result<Option<Value>> {
    Ok(madd(key, vec![item])?.pop())
}

/// Adds items, and returns for each whether it is new.
#[command(name = "BF.MADD", write, complexity = "O(1) for each item and layer")]
fn madd(key: Key<'_>, items: Vec<&[u8]>) -> Result<Vec<Value>> {
    insert(key, None, None, None, false, false, items)
}

/// Adds items, to a filter with these options if there is none.
#[command(name = "BF.INSERT", write, complexity = "O(1) for each item and layer")]
fn insert(
    key: Key<'_>,
    #[named] capacity: Option<u64>,
    #[named] error: Option<f64>,
    #[named] expansion: Option<u64>,
    nocreate: bool,
    nonscaling: bool,
    #[named] items: Vec<&[u8]>,
) -> Result<Vec<Value>> {
    let mut filter = match Filter::load(key)? {
        Some(filter) => filter,
        None if nocreate => return Err("not found".into()),
        None => Filter::new(error.unwrap_or(0.01), capacity.unwrap_or(100), expansion, nonscaling)?,
    };
    let mut replies = Vec::new();
    for item in filter.fetch(key, items)? {
        let Some(is_new) = filter.add(item) else {
            // An error within the reply keeps the items before it.
            replies.push(Value::Error("ERR non scaling filter is full".to_owned()));
            break;
        };
        replies.push(Value::Boolean(is_new));
    }
    if !filter.changed.is_empty() {
        filter.save(key)?;
    }
    Ok(replies)
}

/// Returns whether an item may have been added.
#[command(name = "BF.EXISTS", fast, complexity = "O(1) for each layer")]
fn exists(key: Key<'_>, item: &[u8]) -> Result<bool> {
    Ok(mexists(key, vec![item])? == [true])
}

/// Returns for each item whether it may have been added.
#[command(name = "BF.MEXISTS", complexity = "O(1) for each item and layer")]
fn mexists(key: Key<'_>, items: Vec<&[u8]>) -> Result<Vec<bool>> {
    let mut filter = Filter::load(key)?.unwrap_or_default();
    let items = filter.fetch(key, items)?;
    Ok(items.into_iter().map(|item| filter.contains(item)).collect())
}

/// Returns the number of items that were new when they were added.
#[command(name = "BF.CARD", fast, complexity = "O(1)")]
fn card(key: Key<'_>) -> Result<u64> {
    Ok(Filter::load(key)?.map_or(0, |filter| filter.items))
}

/// Describes a filter: all, or one of CAPACITY, SIZE, FILTERS, ITEMS and EXPANSION.
#[command(name = "BF.INFO", fast, complexity = "O(1)")]
fn info(key: Key<'_>, field: Option<&str>) -> Result<Value> {
    let filter = Filter::load(key)?.ok_or("not found")?;
    let bytes = filter.layers.iter().map(|layer| layer.blocks).sum::<u64>() * BLOCK_BYTES as u64;
    let expansion = Some(filter.expansion).filter(|factor| *factor > 0);
    let mut pairs = Vec::new();
    for (word, name, number) in [
        ("CAPACITY", "Capacity", Some(filter.capacity())),
        ("SIZE", "Size", Some(bytes)),
        ("FILTERS", "Number of filters", Some(filter.layers.len() as u64)),
        ("ITEMS", "Number of items inserted", Some(filter.items)),
        ("EXPANSION", "Expansion rate", expansion),
    ] {
        if field.is_none_or(|field| field.eq_ignore_ascii_case(word)) {
            let value = number.map_or(Value::Null, |number| Value::Integer(number.cast_signed()));
            pairs.push((Value::Status(name.to_owned()), value));
        }
    }
    match pairs.len() {
        0 => Err("Invalid information value".into()),
        1 if protocol() == 2 => Ok(Value::Array(vec![pairs.remove(0).1])),
        _ => Ok(Value::Map(pairs)),
    }
}

/// Filter during one call.
#[derive(Default)]
struct Filter {
    error_rate: f64,
    /// Factor between the capacities of two layers. 0: the filter doesn't grow.
    expansion: u64,
    items: u64,
    layers: Vec<Layer>,
    /// Blocks that were fetched or created, by number. A missing block has no bit set.
    blocks: HashMap<u64, Box<[u8; BLOCK_BYTES]>>,
    /// Numbers of the blocks that have changed.
    changed: Vec<u64>,
}

impl Filter {
    fn new(error_rate: f64, capacity: u64, expansion: Option<u64>, nonscaling: bool) -> Result<Self> {
        match expansion {
            _ if error_rate <= 0.0 || error_rate >= 1.0 => Err("error rate must be between 0 and 1".into()),
            _ if !(1..=1 << 30).contains(&capacity) => Err("capacity must be in the range [1, 1073741824]".into()),
            Some(32_769..) => Err("expansion must be in the range [0, 32768]".into()),
            Some(1..) if nonscaling => Err("Nonscaling filters cannot expand".into()),
            _ => Ok(Self {
                error_rate,
                expansion: expansion.unwrap_or(if nonscaling { 0 } else { 2 }),
                layers: vec![Layer::new(0, capacity, error_rate)],
                ..Self::default()
            }),
        }
    }

    /// Reads the header: three numbers for the filter, and three for each layer. `None` if the key doesn't exist.
    fn load(key: Key<'_>) -> Result<Option<Self>> {
        let header: Option<Vec<u8>> = call(("HGET", key, HEADER))?;
        if header.is_none() && !call::<bool>(("EXISTS", key))? {
            return Ok(None);
        }
        let header = header.unwrap_or_default();
        let numbers = Vec::from_iter(header.as_chunks().0.iter().copied().map(u64::from_le_bytes));
        // Any client can write the field.
        let is_valid = |layer: &[u64; 3]| matches!(layer, [1..=CAPACITY_MAX, 1..=0xffff_ffff_ffff, 1..=HASHES_MAX]);
        let (&[error_rate, expansion, items], layers) = match numbers.as_chunks().0 {
            [first, layers @ ..] if (1..80).contains(&layers.len()) && layers.iter().all(is_valid) => (first, layers),
            _ => return Err(WRONG_TYPE.into()),
        };
        let layers = (0..).zip(layers).map(|(index, &[capacity, blocks, hashes])| Layer {
            index,
            capacity,
            blocks,
            hashes,
        });
        Ok(Some(Self {
            error_rate: f64::from_bits(error_rate),
            expansion,
            items,
            layers: layers.collect(),
            ..Self::default()
        }))
    }

    /// Writes the header and the changed blocks.
    fn save(self, key: Key<'_>) -> Result {
        let mut numbers = vec![[self.error_rate.to_bits(), self.expansion, self.items]];
        numbers.extend(self.layers.iter().map(|of| [of.capacity, of.blocks, of.hashes]));
        let header = Vec::from_iter(numbers.into_iter().flatten().flat_map(u64::to_le_bytes));
        let changed = distinct(self.changed).into_iter();
        let blocks = Vec::from_iter(changed.map(|number| (number, &*self.blocks[&number])));
        let mut batches = blocks.chunks(BATCH_BLOCKS);
        call::<()>(("HSET", key, HEADER, header, batches.next()))?;
        batches.try_for_each(|batch| call(("HSET", key, batch)))
    }

    /// Hashes items, and reads all blocks in which they can be.
    fn fetch(&mut self, key: Key<'_>, items: Vec<&[u8]>) -> Result<Vec<Item>> {
        let (items, mut numbers) = (Vec::from_iter(items.into_iter().map(Item::of)), Vec::new());
        for layer in &self.layers {
            numbers.extend(distinct(items.iter().map(|item| layer.block_of(*item)).collect()));
            if numbers.len() + items.len() > CALL_BLOCKS_MAX {
                let max = CALL_BLOCKS_MAX / (self.layers.len() + 1);
                return Err(format!("too many items for a filter of this size: send at most {max} in a call").into());
            }
        }
        self.blocks.reserve(numbers.len());
        for batch in numbers.chunks(BATCH_BLOCKS) {
            let blocks: Vec<Option<Vec<u8>>> = call(("HMGET", key, batch))?;
            let found = batch.iter().zip(blocks);
            let found = found.filter_map(|(number, block)| Some((*number, block?.try_into().ok()?)));
            self.blocks.extend(found);
        }
        Ok(items)
    }

    fn capacity(&self) -> u64 {
        self.layers.iter().map(|layer| layer.capacity).sum()
    }

    fn contains(&self, item: Item) -> bool {
        self.layers.iter().any(|layer| {
            let block = self.blocks.get(&layer.block_of(item));
            block.is_some_and(|block| layer.bits_of(item).all(|(byte, bit)| block[byte] & bit != 0))
        })
    }

    /// Returns whether the item is new. `None` if the filter is full and doesn't grow.
    fn add(&mut self, item: Item) -> Option<bool> {
        if self.contains(item) {
            return Some(false);
        }
        let mut layer = *self.layers.last()?;
        if self.items >= self.capacity() {
            // Each layer costs time in every call, so their number must not grow as fast as the items for ever.
            let factor = self.expansion.max(if layer.index >= 31 { 2 } else { 0 });
            let capacity = Some(layer.capacity.saturating_mul(factor)).filter(|capacity| *capacity > 0)?;
            layer = Layer::new(layer.index + 1, capacity.min(CAPACITY_MAX), self.error_rate);
            self.layers.push(layer);
        }
        let number = layer.block_of(item);
        let block = self.blocks.entry(number).or_insert_with(|| Box::new([0; BLOCK_BYTES]));
        layer.bits_of(item).for_each(|(byte, bit)| block[byte] |= bit);
        self.changed.push(number);
        self.items = self.items.saturating_add(1);
        Some(true)
    }
}

#[derive(Clone, Copy)]
struct Layer {
    index: u64,
    capacity: u64,
    blocks: u64,
    /// Number of bits that an item sets.
    hashes: u64,
}

impl Layer {
    /// Returns the smallest layer that keeps its share of the filter's error rate.
    fn new(index: u64, capacity: u64, error_rate: f64) -> Self {
        // The shares 1/2, 1/6, 1/12 and so on add up to 1. A fifth is left for chance, so that a measured rate is below the limit, too.
        let rate = 0.8 * error_rate / ((index + 1) * (index + 2)) as f64;
        // Blocks need fewer bits for each item than the optimum of a plain filter.
        let hashes = ((-0.9 * rate.log2()).ceil() as u64).clamp(1, HASHES_MAX);
        let (mut load, mut too_high) = (1.0 / 128.0, 512.0);
        for _ in 0..16 {
            let middle = f64::midpoint(load, too_high);
            if false_positive_rate(middle, hashes as i32) <= rate {
                load = middle;
            } else {
                too_high = middle;
            }
        }
        Self {
            index,
            capacity,
            blocks: (capacity as f64 / load).ceil() as u64,
            hashes,
        }
    }

    /// Returns the number of an item's block. Its lowest byte is the layer.
    fn block_of(self, item: Item) -> u64 {
        ((mix(item.0, self.index) % self.blocks) << 8) | self.index
    }

    /// Returns the bits of an item in its block, each as the position of a byte and a mask.
    fn bits_of(self, item: Item) -> impl Iterator<Item = (usize, u8)> {
        let bits = (0..self.hashes).map(move |hash| mix(item.1, self.index * HASHES_MAX + hash) as usize);
        bits.map(|bit| (bit / 8 % BLOCK_BYTES, 1 << (bit % 8)))
    }
}

/// Returns the rate for blocks with `load` items on average. The number of items in a block has a Poisson distribution.
fn false_positive_rate(load: f64, hashes: i32) -> f64 {
    let stays_clear = (1.0 - 1.0 / BLOCK_BITS).powi(hashes);
    let (mut sum, mut probability, mut clear) = (0.0, (-load).exp(), 1.0);
    for items in 1..(2.0 * load) as u32 + 64 {
        probability *= load / f64::from(items);
        clear *= stays_clear;
        sum += probability * (1.0 - clear).powi(hashes);
    }
    sum
}

/// Hashes of an item: one for its blocks, and one for its bits.
#[derive(Clone, Copy)]
struct Item(u64, u64);

impl Item {
    #[allow(deprecated, reason = "stored filters need a hash that never changes: SipHash-2-4")]
    fn of(bytes: &[u8]) -> Self {
        use std::hash::{Hasher, SipHasher};
        let mut hasher = SipHasher::new();
        hasher.write(bytes);
        let first = hasher.finish();
        hasher.write_u64(first);
        Self(first, hasher.finish())
    }
}

/// Returns a number of the series that starts at a seed (`SplitMix64`, Steele et al., 2014).
fn mix(seed: u64, position: u64) -> u64 {
    let mut bits = seed.wrapping_add(position.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

fn distinct(mut numbers: Vec<u64>) -> Vec<u64> {
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}
