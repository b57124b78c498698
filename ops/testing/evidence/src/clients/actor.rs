//! A running client: chooses operations and records them.

use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;
use tenure_histories::{
    CounterInput, Key, ListAnswer, ListInput, Outcome, PairInput, Recorder, Register, RegisterAnswer, RegisterInput,
};

use super::client::Client;
use super::load::Shared;
use super::redis_model::RedisModel;

/// Pause between two operations. Short enough that operations of several clients overlap, without using the whole
/// machine.
const PAUSE: Duration = Duration::from_millis(2);

/// A running client.
pub(super) struct Actor {
    pub(super) number: u32,
    pub(super) client: Client,
    /// Whether the client also writes.
    pub(super) writes: bool,
    pub(super) shared: Rc<Shared>,
}

impl Actor {
    /// Runs operations until the load is stopped, or until a node gives an answer that no node may give.
    pub(super) async fn work(mut self, mut random: StdRng) {
        let shared = Rc::clone(&self.shared);
        while !shared.stop.get() {
            if self.client.is_ready().await && shared.checked(self.operate(&shared, &mut random).await).is_none() {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Runs one operation, or a read followed by a swap of its result.
    async fn operate(&mut self, shared: &Shared, random: &mut StdRng) -> Result<()> {
        let Shared {
            registers,
            lists,
            pairs,
            counters,
            ..
        } = shared;
        let writes = self.writes && random.random_bool(0.7);
        match (random.random_range(0..4), writes) {
            (0, false) => {
                _ = self
                    .perform(registers, registers.current(), RegisterInput::Read)
                    .await?
            }
            (0, true) if random.random_bool(0.5) => self.swap(registers, random.random_bool(0.5)).await?,
            (0, true) => {
                let write = RegisterInput::Write(registers.fresh_value());
                _ = self.perform(registers, registers.current(), write).await?;
            }
            (1, false) => _ = self.perform(lists, lists.current(), ListInput::Read).await?,
            (1, true) => {
                let append = ListInput::Append(lists.fresh_value());
                _ = self.perform(lists, lists.current(), append).await?;
            }
            (2, false) => _ = self.perform(pairs, pairs.current(), PairInput::Read).await?,
            (2, true) => {
                let write = PairInput::Write(pairs.fresh_value());
                _ = self.perform(pairs, pairs.current(), write).await?;
            }
            (_, false) => _ = self.perform(counters, counters.current(), CounterInput::Read).await?,
            (_, true) => _ = self.perform(counters, counters.current(), CounterInput::Add).await?,
        }
        Ok(())
    }

    /// Reads a register and swaps the value, either with one command or with WATCH and a transaction.
    async fn swap(&mut self, registers: &Recorder<Register>, by_watch: bool) -> Result<()> {
        let key = registers.current();
        let read = self.perform(registers, key, RegisterInput::Read).await?;
        let Some(RegisterAnswer::Value(Some(old))) = read else {
            return Ok(());
        };
        if !self.client.is_ready().await {
            return Ok(());
        }
        let new = registers.fresh_value();
        let swap = RegisterInput::Swap { old, new };
        if !by_watch {
            _ = self.perform(registers, key, swap).await?;
            return Ok(());
        }
        let called = Instant::now();
        let call = registers.call(self.number, key, swap);
        let swapped = self.client.swap_watched(&key.to_string(), old, new).await;
        let outcome = match swapped.with_context(|| format!("{key}: {swap:?} by WATCH"))? {
            Outcome::Ok(swapped) => Outcome::Ok(RegisterAnswer::Swapped(swapped)),
            Outcome::Refused => Outcome::Refused,
            Outcome::Unknown => Outcome::Unknown,
        };
        call.end(outcome);
        if matches!(outcome, Outcome::Ok(_)) {
            self.shared.note_answer(called, true);
        }
        Ok(())
    }

    /// Reads a recently used key: the last one for `back` = 0, the one before it for 1. Returns whether the read was
    /// answered.
    pub(super) async fn read_recent<M: RedisModel>(
        &mut self,
        recorder: &Recorder<M>,
        back: usize,
        read: M::Input,
    ) -> Result<bool> {
        let key = recorder.keys().into_iter().rev().nth(back);
        match key {
            Some(key) => Ok(self.perform(recorder, key, read).await?.is_some()),
            None => Ok(false),
        }
    }

    /// Reads every key once more, and adds the content of all lists to `final_lists`.
    pub(super) async fn read_all(&mut self, final_lists: &mut Vec<(Key, Vec<u64>)>) {
        let shared = Rc::clone(&self.shared);
        for key in shared.registers.keys() {
            shared.checked(
                self.read_until_answered(&shared.registers, key, RegisterInput::Read)
                    .await,
            );
        }
        for key in shared.pairs.keys() {
            shared.checked(self.read_until_answered(&shared.pairs, key, PairInput::Read).await);
        }
        for key in shared.counters.keys() {
            shared.checked(
                self.read_until_answered(&shared.counters, key, CounterInput::Read)
                    .await,
            );
        }
        for key in shared.lists.keys() {
            let read = shared.checked(self.read_until_answered(&shared.lists, key, ListInput::Read).await);
            if let Some(ListAnswer::Elements(elements)) = read {
                final_lists.push((key, elements));
            }
        }
    }

    /// Repeats a read until it is answered.
    async fn read_until_answered<M: RedisModel>(
        &mut self,
        recorder: &Recorder<M>,
        key: Key,
        read: M::Input,
    ) -> Result<M::Answer> {
        loop {
            if self.client.is_ready().await
                && let Some(answer) = self.perform(recorder, key, read.clone()).await?
            {
                return Ok(answer);
            }
        }
    }

    /// Runs one operation on a ready client. Returns `None` if it was refused or its outcome is unknown. Returns an
    /// error for an answer that no node may give; the operation then counts as unknown.
    async fn perform<M: RedisModel>(
        &mut self,
        recorder: &Recorder<M>,
        key: Key,
        input: M::Input,
    ) -> Result<Option<M::Answer>> {
        let requests = M::requests(key, &input, self.number);
        let called = Instant::now();
        let call = recorder.call(self.number, key, input.clone());
        let asked = self.client.ask(&requests).await;
        let outcome = match asked.with_context(|| format!("{key}: {input:?}"))? {
            Outcome::Ok(replies) => {
                let answer = M::answer(&input, &replies);
                Outcome::Ok(answer.with_context(|| format!("{key}: {input:?}: reply {replies:?}"))?)
            }
            Outcome::Refused => Outcome::Refused,
            Outcome::Unknown => Outcome::Unknown,
        };
        call.end(outcome.clone());
        let Outcome::Ok(answer) = outcome else {
            return Ok(None);
        };
        self.shared.note_answer(called, !M::is_read(&input));
        Ok(Some(answer))
    }
}
