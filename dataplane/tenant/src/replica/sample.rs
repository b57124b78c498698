//! Sample of the shard's accesses for a client: `tenure cluster advise`.
//! Guarantees that a replica has one sample at a time, and that the sample ends with its client's connection.

use tenure_engine::{Image, SampleBatch, SampleRate};
use tenure_ownership::Standing;
use tenure_ownership::life::Unavailable;

use super::{Refusal, Replica, Turn};
use crate::client::Client;

impl Replica {
    /// Returns the next batch of a client's sample, as [`Image::take_sample`] does. Must be followed by [`Replica::end_sample`].
    pub(crate) fn take_sample(
        &self,
        turn: &mut Turn<'_>,
        client: &Client,
        rate: SampleRate,
        scans: bool,
    ) -> Result<SampleBatch, Refusal> {
        // Only the primary evicts, and it doesn't see the reads of replicas.
        if turn.standing() != Standing::Primary {
            return Err(Unavailable::ReadOnly.into());
        }
        if let Some(other) = self.sampling_client.get().filter(|id| *id != client.id) {
            return Err(Refusal::Sampling { client: other });
        }
        self.sampling_client.set(Some(client.id));
        Ok(turn.image().take_sample(rate, scans))
    }

    /// Memory that is reserved for a client's sample, in bytes.
    pub(crate) fn sample_bytes(&self, client: &Client) -> usize {
        usize::from(self.sampling_client.get() == Some(client.id)) * Image::SAMPLE_BYTES_MAX
    }

    /// Ends a client's sample, if it has one.
    pub(crate) fn end_sample(&self, client: &Client) {
        if self.sampling_client.get() == Some(client.id) {
            self.sampling_client.set(None);
            self.state.borrow_mut().image.end_sample();
        }
    }
}
