//! Lists in DUMP payloads and RDB files.

use crate::dump::{Input, Layout, Output, Packing, Target, put_length, put_string};
use crate::types::{FileFormat, Value};
use crate::{List, ListEnd};

impl FileFormat for List {
    const FORMATS: &'static [(u8, Layout)] = &[
        (1, Layout::Strings(1)),
        (10, Layout::Packed(Packing::Ziplist)),
        (14, Layout::Ziplists),
        (18, Layout::Listpacks),
    ];

    fn write(&self, _: Target, out: &mut impl Output) {
        put_length(out, self.len());
        self.iter().for_each(|element| put_string(out, element));
    }

    fn read<I: Input>(layout: Layout, _: u64, input: &mut I) -> Result<Self, I::Error> {
        let mut list = Self::default();
        layout.each_string(input, |element| {
            list.push(ListEnd::Right, element);
            Ok(list.memory_bytes())
        })?;
        Ok(list)
    }
}
