//! Mapping of the models' operations to Redis commands, and of replies to answers.

use redis::{Pipeline, Value, pipe};
use tenure_histories::{
    Counter, CounterInput, Key, List, ListAnswer, ListInput, Model, Pair, PairAnswer, PairInput, Register,
    RegisterAnswer, RegisterInput,
};

/// Length of a list element, including its comma.
const ELEMENT_BYTES: usize = 7;

/// Model whose operations are Redis commands.
pub(super) trait RedisModel: Model {
    /// Returns the commands for an operation. Different clients may use different commands for the same operation.
    fn requests(key: Key, input: &Self::Input, client: u32) -> Pipeline;

    /// Converts replies without errors to an answer. Returns `None` if no node may reply like that.
    fn answer(input: &Self::Input, replies: &[Value]) -> Option<Self::Answer>;
}

impl RedisModel for Register {
    fn requests(key: Key, input: &RegisterInput, _client: u32) -> Pipeline {
        let mut requests = pipe();
        let key = key.to_string();
        match input {
            RegisterInput::Write(value) => requests.cmd("SET").arg(key).arg(*value),
            RegisterInput::Read => requests.cmd("GET").arg(key),
            RegisterInput::Swap { old, new } => requests.cmd("SET").arg(key).arg(*new).arg("IFEQ").arg(*old),
        };
        requests
    }

    fn answer(input: &RegisterInput, replies: &[Value]) -> Option<RegisterAnswer> {
        Some(match (input, replies) {
            (RegisterInput::Write(_), [Value::Okay]) => RegisterAnswer::Written,
            (RegisterInput::Read, [value]) => RegisterAnswer::Value(number(value)?),
            (RegisterInput::Swap { .. }, [Value::Okay]) => RegisterAnswer::Swapped(true),
            (RegisterInput::Swap { .. }, [Value::Nil]) => RegisterAnswer::Swapped(false),
            _ => return None,
        })
    }
}

/// Stores a list in a string, using APPEND. All elements have the same length, so the length of the string determines
/// their number.
impl RedisModel for List {
    fn requests(key: Key, input: &ListInput, _client: u32) -> Pipeline {
        let mut requests = pipe();
        let key = key.to_string();
        match input {
            ListInput::Append(element) => requests.cmd("APPEND").arg(key).arg(format!("{element:06},")),
            ListInput::Read => requests.cmd("GET").arg(key),
        };
        requests
    }

    fn answer(input: &ListInput, replies: &[Value]) -> Option<ListAnswer> {
        match (input, replies) {
            (ListInput::Append(_), [Value::Int(bytes)]) => {
                let length = whole_elements(usize::try_from(*bytes).ok()?)?;
                Some(ListAnswer::Length(length))
            }
            (ListInput::Read, [Value::Nil]) => Some(ListAnswer::Elements(Vec::new())),
            (ListInput::Read, [Value::BulkString(bytes)]) => {
                whole_elements(bytes.len())?;
                let elements = std::str::from_utf8(bytes).ok()?.split_terminator(',');
                let elements = elements.map(|element| element.parse().ok()).collect::<Option<_>>()?;
                Some(ListAnswer::Elements(elements))
            }
            _ => None,
        }
    }
}

impl RedisModel for Pair {
    fn requests(key: Key, input: &PairInput, client: u32) -> Pipeline {
        // The hash tag puts both keys into the same slot.
        let [first, second] = ["first", "second"].map(|name| format!("{{{key}}} {name}"));
        let mut requests = pipe();
        match input {
            PairInput::Write(value) => {
                requests.cmd("MULTI");
                requests.cmd("SET").arg(first).arg(*value);
                requests.cmd("SET").arg(second).arg(*value);
                requests.cmd("EXEC");
            }
            PairInput::Read if (client / 2).is_multiple_of(2) => {
                requests.cmd("MGET").arg(first).arg(second);
            }
            PairInput::Read => {
                requests.cmd("MULTI");
                requests.cmd("GET").arg(first);
                requests.cmd("GET").arg(second);
                requests.cmd("EXEC");
            }
        }
        requests
    }

    fn answer(input: &PairInput, replies: &[Value]) -> Option<PairAnswer> {
        match (input, replies.last()) {
            (PairInput::Write(_), Some(Value::Array(done))) if *done == [Value::Okay, Value::Okay] => {
                Some(PairAnswer::Written)
            }
            (PairInput::Read, Some(Value::Array(values))) if values.len() == 2 => {
                Some(PairAnswer::Values(number(&values[0])?, number(&values[1])?))
            }
            _ => None,
        }
    }
}

impl RedisModel for Counter {
    fn requests(key: Key, input: &CounterInput, _client: u32) -> Pipeline {
        let mut requests = pipe();
        match input {
            CounterInput::Add => requests.cmd("INCR").arg(key.to_string()),
            CounterInput::Read => requests.cmd("GET").arg(key.to_string()),
        };
        requests
    }

    fn answer(input: &CounterInput, replies: &[Value]) -> Option<u64> {
        match (input, replies) {
            (CounterInput::Add, [Value::Int(count)]) => u64::try_from(*count).ok(),
            (CounterInput::Read, [count @ (Value::BulkString(_) | Value::Nil)]) => Some(number(count)?.unwrap_or(0)),
            _ => None,
        }
    }
}

/// Returns the number of elements in this many bytes, or `None` if one of them is incomplete.
fn whole_elements(bytes: usize) -> Option<usize> {
    bytes.is_multiple_of(ELEMENT_BYTES).then_some(bytes / ELEMENT_BYTES)
}

/// Parses a number or null. Returns `None` if the value is something else.
pub(super) fn number(value: &Value) -> Option<Option<u64>> {
    redis::from_redis_value_ref(value).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_list_element_is_invalid() {
        let read = |text: &str| List::answer(&ListInput::Read, &[Value::BulkString(text.into())]);
        assert_eq!(read("000001,000002,"), Some(ListAnswer::Elements(vec![1, 2])));
        for torn in ["000001,0000", "000001,00002,,", "000001,00x002,"] {
            assert_eq!(read(torn), None, "{torn}");
        }
        let appended = |bytes| List::answer(&ListInput::Append(2), &[Value::Int(bytes)]);
        assert_eq!(appended(14), Some(ListAnswer::Length(2)));
        assert_eq!((appended(13), appended(-7)), (None, None));
    }

    #[test]
    fn replies_of_another_type_are_invalid() {
        let text = [Value::BulkString("seven".into())];
        assert_eq!(Register::answer(&RegisterInput::Read, &text), None);
        assert_eq!(Pair::answer(&PairInput::Read, &text), None);
        assert_eq!(Counter::answer(&CounterInput::Read, &text), None);
        assert_eq!(Counter::answer(&CounterInput::Add, &[Value::Int(-1)]), None);
    }
}
