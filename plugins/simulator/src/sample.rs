//! Sample of the accesses to one shard, of a bounded size.
//! Guarantees that it has all accesses to the keys of its rate. When it is full, the rate is halved and the other keys are dropped, as
//! fixed-size SHARDS does (Waldspurger et al., FAST 2015).

use tenure_engine::{SampleBatch, SampleRate};

/// Number of accesses below which a batch is joined with the next one, so that the number of batches is bounded too.
const BATCH_ACCESSES_MIN: usize = 256;

/// Batches that a shard has sent.
#[derive(Debug, Clone)]
pub struct Sample {
    /// Batches in their order, all at `rate`.
    pub(crate) batches: Vec<SampleBatch>,
    rate: SampleRate,
    accesses: usize,
    accesses_max: usize,
}

impl Sample {
    /// Creates an empty sample that keeps this many accesses at most.
    pub fn new(accesses_max: usize) -> Self {
        Self {
            batches: Vec::new(),
            rate: SampleRate::ALL,
            accesses: 0,
            accesses_max,
        }
    }

    /// Rate of the sample. The next batch needs no higher one.
    pub fn rate(&self) -> SampleRate {
        self.rate
    }

    /// Number of reads of all keys, sampled or not.
    pub fn reads(&self) -> u64 {
        self.batches.iter().map(|batch| batch.reads).sum()
    }

    /// Adds the next batch.
    pub fn add(&mut self, mut batch: SampleBatch) {
        self.lower_rate(batch.rate);
        batch.lower_rate(self.rate);
        self.accesses += batch.accesses.len();
        match self.batches.last_mut() {
            Some(last) if last.accesses.len() < BATCH_ACCESSES_MIN => {
                last.reads += batch.reads;
                last.misses += batch.misses;
                last.accesses.append(&mut batch.accesses);
            }
            Some(_) | None => self.batches.push(batch),
        }
        while self.accesses > self.accesses_max
            && let Some(rate) = self.rate.halved()
        {
            self.lower_rate(rate);
        }
    }

    fn lower_rate(&mut self, rate: SampleRate) {
        if self.rate.min(rate) == self.rate {
            return;
        }
        self.rate = rate;
        for batch in &mut self.batches {
            batch.lower_rate(rate);
            batch.accesses.shrink_to_fit();
        }
        self.accesses = self.batches.iter().map(|batch| batch.accesses.len()).sum();
    }
}
