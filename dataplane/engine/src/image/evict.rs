//! Eviction of keys when memory is full.
//! Guarantees that only a primary evicts, that each eviction is an effect, and that a call does a bounded amount of work.

use tenure_types::{EvictionPolicy, PolicyKind};

use super::{Image, Mode, queues};
use crate::event::Event;
use crate::eviction::{Guest, Method, Sampler};
use crate::keyspace::KeyPosition;
use crate::{Cause, CommandError, Effect, Random};

impl Image {
    /// Changes the memory limit and the eviction policy. Access data that an earlier policy recorded means little to the new one, until
    /// the keys are used again.
    pub fn set_limits(&mut self, memory_bytes_max: Option<usize>, policy: EvictionPolicy) {
        self.options.memory_bytes_max = memory_bytes_max;
        if self.options.policy != policy {
            self.options.policy = policy;
            self.begin_policy();
        }
    }

    /// Evicts by a guest of this kind instead of the policy, or by the policy again. The policy still decides whether only keys with an
    /// expiry are evicted. A guest that replaces another starts without its data, even if it is of the same kind.
    pub fn set_guest(&mut self, guest: Option<PolicyKind>) {
        if guest.is_some() || self.guest.is_some() {
            self.guest = guest;
            self.begin_policy();
        }
    }

    /// Kind of the guest that chooses the keys to evict.
    pub fn guest(&self) -> Option<PolicyKind> {
        self.guest
    }

    fn begin_policy(&mut self) {
        self.sampler = Sampler::default();
        let queues = queues(self.eviction_method(), self.options.policy);
        self.keyspace.set_queues(queues, self.now);
    }

    /// Changes the maximum size of requests.
    pub fn set_request_bytes_max(&mut self, request_bytes_max: usize) {
        self.options.request_bytes_max = request_bytes_max;
    }

    /// Bytes of memory that keys and metadata take.
    pub fn memory_bytes(&self) -> usize {
        self.keyspace.memory_bytes() + self.metadata.memory_bytes() + self.parents_bytes
    }

    /// Whether keys and metadata take more memory than allowed.
    pub fn is_over_limit(&self) -> bool {
        self.excess_bytes() > 0
    }

    /// Bytes of memory that keys and metadata take above the limit.
    pub fn excess_bytes(&self) -> usize {
        let max = self.options.memory_bytes_max;
        max.map_or(0, |max| self.memory_bytes().saturating_sub(max))
    }

    /// Bytes that RESTORE has unpacked since the image was created, including the memory that each field and member takes besides its
    /// content. The duration of a transaction depends on them rather than on the bytes that were sent.
    pub fn unpacked_bytes(&self) -> usize {
        self.unpacked_bytes
    }

    /// Evicts up to `keys_max` keys until the others take no more memory than allowed. The next call continues. Call it before a command
    /// that needs memory. `guest` is that of [`Image::set_guest`]; if it is missing, the least recently used keys are evicted. Fails if the
    /// policy finds nothing to evict.
    pub fn make_room(
        &mut self,
        random: &mut Random,
        keys_max: usize,
        mut guest: Option<&mut Guest>,
    ) -> Result<(), CommandError> {
        // A replica accepts everything that its primary sends.
        if self.mode == Mode::Replica {
            return Ok(());
        }
        for _ in 0..keys_max {
            if !self.is_over_limit() {
                return Ok(());
            }
            if self.mode != Mode::Primary {
                return Err(CommandError::OutOfMemory);
            }
            let (position, key) = self
                .choose(random, guest.as_deref_mut())
                .ok_or(CommandError::OutOfMemory)?;
            self.within(position.database(), |image| {
                image.write_removal(Cause::Eviction, Event::EVICTED, Effect::Remove { key: &key })
            });
            self.stats.evicted += 1;
        }
        Ok(())
    }

    /// Chooses the key to evict. Returns it with its position.
    fn choose(&mut self, random: &mut Random, guest: Option<&mut Guest>) -> Option<(KeyPosition, Box<[u8]>)> {
        let policy = self.options.policy;
        match self.eviction_method() {
            Method::Never => None,
            Method::Samples(by) => {
                let keys = self.keyspace.candidates(policy.is_volatile());
                let chosen = self.sampler.choose(by, &keys, self.now, random);
                chosen.and_then(|position| self.keyspace.key_at(position))
            }
            Method::Queues(_) => self.keyspace.next_of_queues(guest, random),
        }
    }
}
