//! Hashes of Redis 8.10 that store only their values. The names of their fields are in a template, which many hashes share.
//!
//! ```text
//!   hash     = template, values                              in payloads
//!            | values that begin with a template's number    in files, which list their templates before the keys
//!   template = 0 and a listpack of names | 1, the number of names, names
//!   values   = a listpack that begins with a template's number | a string for each name
//! ```

use std::rc::Rc;

use super::{Input, Layout, Packing, listpack};
use crate::OwnedArgs;
use crate::number::parse_i64;

const MALFORMED: &str = "a hash doesn't match its template";

/// Names of the fields of hashes.
#[derive(Debug, Default)]
pub(crate) struct Template {
    names: OwnedArgs,
    memory_bytes: usize,
}

impl Template {
    /// Reads names in a layout of strings.
    pub(crate) fn read<I: Input>(layout: Layout, input: &mut I) -> Result<Self, I::Error> {
        let (mut names, mut memory_bytes) = (OwnedArgs::default(), 4 * size_of::<Self>());
        layout.each_string(input, |name| {
            names.push(name);
            // Buffers grow by doubling.
            memory_bytes += 2 * (name.len() + size_of::<[usize; 2]>());
            Ok(memory_bytes)
        })?;
        Ok(Self { names, memory_bytes })
    }

    /// Upper bound of the memory, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }
}

/// Layout of a hash with a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Templated {
    /// Whether the template precedes the values. Otherwise the file has listed it.
    pub(crate) is_inline: bool,
    /// Whether the values are in a listpack.
    pub(crate) is_packed: bool,
}

impl Templated {
    /// Passes the name and the value of each field to `add`, as [`Layout::each_tuple`] does.
    pub(crate) fn each_field<I: Input>(
        self,
        input: &mut I,
        mut add: impl FnMut([&[u8]; 2]) -> Result<usize, &'static str>,
    ) -> Result<(), I::Error> {
        let inline = self.is_inline.then(|| read_inline(input)).transpose()?;
        let packed = self.is_packed.then(|| input.string().map(|packed| packed.into_owned()));
        let packed = packed.transpose()?;
        let values = packed.as_deref().map(listpack::entries).transpose();
        let mut values = values.map_err(|_| input.damage(MALFORMED))?;
        let number = match &mut values {
            Some(values) => values
                .next()
                .and_then(|digits| u64::try_from(parse_i64(&digits.ok()?)?).ok()),
            None if self.is_inline => None,
            None => Some(input.length()?),
        };
        let own_bytes = inline.as_ref().map_or(0, Template::memory_bytes) + packed.as_ref().map_or(0, Vec::capacity);
        let template = inline.map(Rc::new).or_else(|| input.template(number?));
        let template = template.ok_or_else(|| input.damage("the template of a hash is missing"))?;
        for name in template.names.as_args().iter() {
            let added = match &mut values {
                Some(values) => match values.next() {
                    Some(Ok(value)) => add([name, &value]),
                    Some(Err(_)) | None => Err(MALFORMED),
                },
                None => add([name, &input.string()?]),
            };
            let hash_bytes = added.map_err(|what| input.damage(what))?;
            input.grow(own_bytes + hash_bytes)?;
        }
        if values.is_some_and(|mut values| values.next().is_some()) {
            return Err(input.damage(MALFORMED));
        }
        Ok(())
    }
}

fn read_inline<I: Input>(input: &mut I) -> Result<Template, I::Error> {
    match input.length()? {
        0 => Template::read(Layout::Packed(Packing::Listpack), input),
        1 => Template::read(Layout::Strings(1), input),
        _ => Err(input.damage("the template of a hash is of an unknown kind")),
    }
}
