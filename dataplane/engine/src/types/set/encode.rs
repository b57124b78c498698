//! Sets in DUMP payloads and RDB files.

use crate::Set;
use crate::collections::repeated::REPEATED;
use crate::dump::{Input, Layout, Output, Packing, Target, put_length, put_string};
use crate::types::{FileFormat, Value};

impl FileFormat for Set {
    const FORMATS: &'static [(u8, Layout)] = &[
        (2, Layout::Strings(1)),
        (11, Layout::Packed(Packing::Intset)),
        (20, Layout::Packed(Packing::Listpack)),
    ];

    fn write(&self, _: Target, out: &mut impl Output) {
        put_length(out, self.len());
        self.iter().for_each(|member| put_string(out, &member));
    }

    fn read<I: Input>(layout: Layout, _: u64, input: &mut I) -> Result<Self, I::Error> {
        let mut set = Self::default();
        layout.each_string(input, |member| {
            let is_new = set.add(member);
            if is_new { Ok(set.memory_bytes()) } else { Err(REPEATED) }
        })?;
        Ok(set)
    }
}
