//! Interface of models: the state of one key, and the effect of each operation on it.

use std::fmt::Debug;
use std::hash::Hash;

use crate::Operation;

/// Sequential specification of one type of key.
pub trait Model: Clone + Debug + Send + Sync + 'static {
    /// Name of the model, and prefix of its keys.
    const NAME: &'static str;
    /// Operation.
    type Input: Clone + Debug + Send + Sync;
    /// Answer to an operation.
    type Answer: Clone + Debug + Send + Sync;
    /// State of a key. The default is the state before the first write.
    type State: Clone + Debug + Default + Eq + Hash + Send + Sync;

    /// Whether the operation never changes the state. A read without an answer is left out of the history.
    fn is_read(input: &Self::Input) -> bool;

    /// Returns the state after the operation, or `None` if the answer is impossible in this state. An unknown answer
    /// (`None`) matches any.
    fn step(state: &Self::State, input: &Self::Input, answer: Option<&Self::Answer>) -> Option<Self::State>;

    /// Whether no answer in `history` can depend on this operation, whose outcome is unknown. The search leaves it out, because each
    /// such operation can double its time. A wrong `true` can't hide a fault: the operation may never have run.
    fn is_unobserved(_input: &Self::Input, _history: &[Operation<Self>]) -> bool {
        false
    }
}
