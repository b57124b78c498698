//! Commands of Redis, called by a plugin.

use std::num::NonZero;

use crate::{FromValue, Key, Result, Value, host};

/// Runs a command of Redis on the keys of the current command, and converts its reply.
///
/// ```ignore
/// let fields: Vec<(String, u64)> = call(("HGETALL", key))?;
/// call::<()>(("SADD", key, &members))?;
/// ```
///
/// The reply has the types of RESP3. If the command fails, it has changed nothing, and the error has its message, such as `WRONGTYPE …`.
pub fn call<T: FromValue>(command: impl ToArgs) -> Result<T> {
    let mut args = Vec::new();
    command.to_args(&mut args);
    let reply = Value::read(&mut host::call(&args).as_slice());
    let reply = reply.ok_or("ERR the reply of a command is malformed")?;
    if let Value::Error(message) = reply {
        return Err(message.into());
    }
    T::from_value(reply)
}

/// Arguments of a command. A text, bytes, a number and a key are one. Tuples and lists are their elements, and `None` is nothing.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be an argument of a command",
    note = "use a key, a text, bytes, a number other than `u8`, or a tuple or list of those"
)]
pub trait ToArgs {
    /// Appends the arguments.
    fn to_args(&self, args: &mut Vec<Vec<u8>>);
}

macro_rules! bytes {
    ($($type:ty),*) => {$(
        impl ToArgs for $type {
            fn to_args(&self, args: &mut Vec<Vec<u8>>) {
                let bytes: &[u8] = self.as_ref();
                args.push(bytes.to_vec());
            }
        }
    )*};
}
bytes!(str, String, [u8], Vec<u8>, Key<'_>);

impl<const N: usize> ToArgs for [u8; N] {
    fn to_args(&self, args: &mut Vec<Vec<u8>>) {
        args.push(self.to_vec());
    }
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl ToArgs for $type {
            fn to_args(&self, args: &mut Vec<Vec<u8>>) {
                args.push(self.to_string().into_bytes());
            }
        }
    )*};
}
numbers!(
    i16,
    i32,
    i64,
    isize,
    u16,
    u32,
    u64,
    usize,
    f32,
    f64,
    NonZero<u32>,
    NonZero<u64>,
    NonZero<usize>
);

impl<T: ToArgs + ?Sized> ToArgs for &T {
    fn to_args(&self, args: &mut Vec<Vec<u8>>) {
        (**self).to_args(args);
    }
}

impl<T: ToArgs> ToArgs for Option<T> {
    fn to_args(&self, args: &mut Vec<Vec<u8>>) {
        self.as_slice().to_args(args);
    }
}

impl<T: ToArgs> ToArgs for [T] {
    fn to_args(&self, args: &mut Vec<Vec<u8>>) {
        self.iter().for_each(|element| element.to_args(args));
    }
}

impl<T: ToArgs> ToArgs for Vec<T> {
    fn to_args(&self, args: &mut Vec<Vec<u8>>) {
        self.as_slice().to_args(args);
    }
}

impl<T: ToArgs, const N: usize> ToArgs for [T; N] {
    fn to_args(&self, args: &mut Vec<Vec<u8>>) {
        self.as_slice().to_args(args);
    }
}

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: ToArgs, $($rest: ToArgs),*> ToArgs for ($first, $($rest),*) {
            #[allow(non_snake_case, reason = "each element has the name of its type")]
            fn to_args(&self, args: &mut Vec<Vec<u8>>) {
                let ($first, $($rest),*) = self;
                $first.to_args(args);
                $($rest.to_args(args);)*
            }
        }
        tuples!($($rest)*);
    };
}
tuples!(A B C D E F G H I J K L);
