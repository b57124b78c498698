//! Instances of plugins and their calls.
//! A call always returns its host, also after a fault. An instance that failed once runs no further calls.

use std::sync::Arc;

use tenure_plugin_abi::{
    COMMAND_INTERFACE, EVICT_INTERFACE, EVICT_MILLIS_MAX, EVICT_START_MILLIS_MAX, Failure, Fault, Host, Instance, Kind,
    LogLevel, Manifest, ROUND_BYTES, read_answers, write_round,
};
use tenure_types::{EvictionRound, PolicyKind};
use wasmtime::{InstancePre, PoolConcurrencyLimitError, Store, StoreHookState, Trap, TypedFunc, UpdateDeadline};

use crate::guest::Guest;
use crate::ticker::Ticker;

/// Processor time that the start of an instance may take, in milliseconds: start function and `_initialize` together.
pub const START_MILLIS_MAX: u32 = 50;

/// Number of arguments, and size of arguments in bytes, for which a call gets its time once more. Native commands, too, take longer for a
/// larger request.
const STEP_ARGUMENTS: usize = 100;
const STEP_BYTES: usize = 256 << 10;

/// Maximum factor by which a large request extends the time of a call.
const TIME_FACTOR_MAX: u32 = 50;

/// Number of ticks between two checks of the clock.
const TICKS: u64 = 1;

pub(crate) struct Running {
    store: Store<Guest>,
    /// Exported functions: one for each command, or only one. They take the index of a command, or the number of keys in a round.
    functions: Vec<TypedFunc<i32, i32>>,
    /// Address of an eviction policy's rounds in its memory, and its method. `None` for plugins with commands.
    policy: Option<(usize, PolicyKind)>,
    ticker: Arc<Ticker>,
    call_millis: u32,
    is_broken: bool,
}

impl Running {
    pub(crate) fn start(
        instance: &InstancePre<Guest>,
        ticker: Arc<Ticker>,
        name: &Arc<str>,
        manifest: &Manifest,
    ) -> Result<Self, Fault> {
        let start_millis = match manifest.kind {
            Kind::Command => START_MILLIS_MAX,
            Kind::Evict => EVICT_START_MILLIS_MAX,
        };
        let guest = Guest::new(Arc::clone(name), manifest, start_millis);
        let mut store = Store::new(instance.module().engine(), guest);
        store.limiter(|guest| &mut guest.memory_limit);
        store.epoch_deadline_callback(check_clock);
        store.set_epoch_deadline(TICKS);
        let call = ticker.begin();
        let begun = begin(&mut store, instance, manifest);
        drop(call);
        let (functions, round) = begun.map_err(|error| fault(error, store.data()))?;
        let policy = manifest.policy.map(|kind| (round, kind));
        Ok(Self {
            store,
            functions,
            policy,
            ticker,
            call_millis: match manifest.kind {
                Kind::Command => manifest.limits.call_millis,
                Kind::Evict => manifest.limits.call_millis.min(EVICT_MILLIS_MAX),
            },
            is_broken: false,
        })
    }

    fn run(&mut self, argument: usize) -> Result<i32, Fault> {
        let function = match self.functions.as_slice() {
            [only] => only,
            each => each.get(argument).ok_or(Fault::Misuse { function: "a command" })?,
        };
        self.store.set_epoch_deadline(TICKS);
        let call = self.ticker.begin();
        let returned = function.call(&mut self.store, i32::try_from(argument).unwrap_or(i32::MAX));
        drop(call);
        returned.map_err(|error| fault(error, self.store.data()))
    }

    fn judge(&mut self, round: &mut EvictionRound) -> Result<(), Fault> {
        let function = EVICT_INTERFACE;
        let (at, kind) = self.policy.ok_or(Fault::Misuse { function })?;
        self.store.data_mut().begin_round(self.call_millis);
        write_round(round, round_memory(&mut self.store, at)?);
        let returned = self.run(round.keys.len())?;
        if returned != 0 {
            return Err(Fault::Nonsense { what: "an error code" });
        }
        read_answers(round_memory(&mut self.store, at)?, kind, round)
    }
}

impl Instance for Running {
    fn call(&mut self, command: usize, host: Box<dyn Host>) -> (Box<dyn Host>, Result<(), Failure>) {
        if self.is_broken {
            let trap = "it failed in an earlier call".to_owned();
            return (host, Err(Fault::Trap { trap }.into()));
        }
        let limit_millis = limit_millis(self.call_millis, &*host);
        self.store.data_mut().begin(host, limit_millis);
        let outcome = match self.run(command) {
            Ok(returned) => self.store.data_mut().outcome(returned),
            Err(fault) => Err(fault.into()),
        };
        self.is_broken = matches!(outcome, Err(Failure::Fault(_)));
        (self.store.data_mut().end(), outcome)
    }

    fn evict(&mut self, round: &mut EvictionRound) -> Result<(), Fault> {
        if self.is_broken {
            let trap = "it failed in an earlier call".to_owned();
            return Err(Fault::Trap { trap });
        }
        let outcome = self.judge(round);
        self.is_broken = outcome.is_err();
        outcome
    }

    fn take_log(&mut self) -> Vec<(LogLevel, String)> {
        std::mem::take(&mut self.store.data_mut().lines)
    }

    fn memory_bytes(&self) -> usize {
        let memory = self.store.data().memory;
        memory.map_or(0, |memory| memory.data_size(&self.store))
    }
}

/// Returns the time limit of a call with the arguments of this host.
fn limit_millis(call_millis: u32, host: &dyn Host) -> u32 {
    let arguments = host.arguments();
    // More arguments would add nothing.
    let counted = (0..arguments).take(STEP_ARGUMENTS * TIME_FACTOR_MAX as usize);
    let bytes: usize = counted.filter_map(|index| host.argument(index)).map(<[u8]>::len).sum();
    let steps = u32::try_from(arguments / STEP_ARGUMENTS + bytes / STEP_BYTES).unwrap_or(u32::MAX);
    call_millis * steps.saturating_add(1).min(TIME_FACTOR_MAX)
}

/// Creates an instance and runs its initialization. Returns the exported functions, and the address of the rounds if it
/// is an eviction policy.
fn begin(
    store: &mut Store<Guest>,
    instance: &InstancePre<Guest>,
    manifest: &Manifest,
) -> wasmtime::Result<(Vec<TypedFunc<i32, i32>>, usize)> {
    let instance = instance.instantiate(&mut *store)?;
    store.data_mut().memory = instance.get_memory(&mut *store, "memory");
    if let Some(initialize) = instance.get_func(&mut *store, "_initialize") {
        initialize.typed::<(), ()>(&*store)?.call(&mut *store, ())?;
    }
    match manifest.kind {
        Kind::Command if instance.get_export(&mut *store, COMMAND_INTERFACE).is_some() => {
            Ok((vec![instance.get_typed_func(store, COMMAND_INTERFACE)?], 0))
        }
        Kind::Command => {
            let commands = manifest.commands.iter();
            let functions = commands.map(|command| instance.get_typed_func(&mut *store, &command.name));
            Ok((functions.collect::<wasmtime::Result<_>>()?, 0))
        }
        Kind::Evict => {
            let init = instance.get_typed_func::<(), i32>(&mut *store, "init")?;
            let at = usize::try_from(init.call(&mut *store, ())?.cast_unsigned()).unwrap_or(usize::MAX);
            round_memory(store, at)?;
            Ok((vec![instance.get_typed_func(store, EVICT_INTERFACE)?], at))
        }
    }
}

/// Memory that an eviction policy reserved for rounds.
fn round_memory(store: &mut Store<Guest>, at: usize) -> Result<&mut [u8; ROUND_BYTES], Fault> {
    let memory = store.data().memory;
    let bytes = memory.map(|memory| memory.data_mut(store)).unwrap_or_default();
    let round = bytes.get_mut(at..).and_then(|bytes| bytes.first_chunk_mut());
    round.ok_or(Fault::Misuse { function: "init" })
}

#[allow(clippy::needless_pass_by_value, reason = "as the store calls it")]
fn check_clock(mut store: StoreHookState<'_, Guest>) -> wasmtime::Result<UpdateDeadline> {
    store.data_mut().clock.check()?;
    Ok(UpdateDeadline::Continue(TICKS))
}

/// Converts an error of the runtime to a fault.
fn fault(error: wasmtime::Error, guest: &Guest) -> Fault {
    let fault = match error.downcast::<Fault>() {
        Ok(fault) => fault,
        Err(error) if error.is::<PoolConcurrencyLimitError>() => Fault::NoRoom,
        Err(error) => match error.downcast_ref::<Trap>() {
            Some(Trap::StackOverflow) => Fault::StackOverflow,
            Some(trap) => Fault::Trap {
                trap: trap.to_string().trim_start_matches("wasm trap: ").to_owned(),
            },
            None => Fault::Trap {
                trap: error.root_cause().to_string(),
            },
        },
    };
    // A guest whose allocator runs out of memory usually aborts or accesses an invalid address.
    if matches!(fault, Fault::Trap { .. } | Fault::Panic { .. }) {
        return guest.memory_limit.fault().unwrap_or(fault);
    }
    fault
}
