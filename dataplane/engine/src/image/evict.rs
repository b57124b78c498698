//! Eviction of keys when memory is full.
//! Guarantees that only a primary evicts, that each eviction is an effect, and that a call does a bounded amount of work.

use tenure_types::{EvictionPolicy, PolicyKind};

use super::{Image, Mode, queues};
use crate::event::Event;
use crate::eviction::{Guest, Method, Sampler};
use crate::keyspace::Position;
use crate::{CommandError, Effect, Random};

/// Bytes past the limit that are tolerated if the policy evicts nothing. A transaction that was admitted therefore does not fail half-way
/// because of the data that it contains.
const EXCESS_BYTES_MAX: usize = 16 << 20;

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

    /// Bytes of memory that keys and libraries take.
    pub fn memory_bytes(&self) -> usize {
        self.keyspace.memory_bytes() + self.libraries.memory_bytes()
    }

    /// Whether keys and libraries take more memory than allowed.
    pub fn is_over_limit(&self) -> bool {
        let max = self.options.memory_bytes_max;
        max.is_some_and(|max| self.memory_bytes() > max)
    }

    /// Checks whether a command may take this many bytes more. Needed for commands that can take much more than they were sent, and within
    /// a transaction, where nothing is evicted, for every command that takes memory. If the policy evicts, the memory may reach twice the
    /// limit: the next command evicts keys first.
    pub fn admit_bytes(&self, more: usize) -> Result<(), CommandError> {
        let Some(max) = self.options.memory_bytes_max else {
            return Ok(());
        };
        let excess = if self.eviction_method() == Method::Never {
            max.min(EXCESS_BYTES_MAX)
        } else {
            max
        };
        if self.memory_bytes().saturating_add(more) > max.saturating_add(excess) {
            return Err(CommandError::OutOfMemory);
        }
        Ok(())
    }

    /// Checks whether a library may be added, or get this code.
    pub fn admit_library(&self, name: &[u8], code: &[u8]) -> Result<(), CommandError> {
        self.admit_libraries([(name, code)].into_iter())
    }

    /// Checks the same for several libraries with different names. A command that adds them must call it before it writes the first one.
    pub fn admit_libraries<'a>(&self, added: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Result<(), CommandError> {
        let more = self.libraries.admit(added)?;
        self.admit_bytes(more)
    }

    /// Checks the same for bytes that RESTORE has unpacked, and counts them.
    pub(crate) fn admit_unpacked(&mut self, bytes: usize) -> Result<(), CommandError> {
        self.unpacked_bytes = self.unpacked_bytes.saturating_add(bytes);
        self.admit_bytes(bytes)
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
                image.write_as(Event::EVICTED, Effect::Remove { key: &key })
            });
            self.stats.evicted += 1;
        }
        Ok(())
    }

    /// Chooses the key to evict. Returns it with its position.
    fn choose(&mut self, random: &mut Random, guest: Option<&mut Guest>) -> Option<(Position, Box<[u8]>)> {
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
