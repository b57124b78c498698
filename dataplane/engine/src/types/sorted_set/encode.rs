//! Sorted sets in DUMP payloads and RDB files.

use super::value::SortedSetBuilder;
use crate::dump::{Input, Layout, Output, Packing, Scores, Target, put_length, put_string};
use crate::types::FileFormat;
use crate::{Score, SortedSet};

impl FileFormat for SortedSet {
    const FORMATS: &'static [(u8, Layout)] = &[
        (5, Layout::Scored(Scores::Bits)),
        (3, Layout::Scored(Scores::Text)),
        (12, Layout::Packed(Packing::Ziplist)),
        (17, Layout::Packed(Packing::Listpack)),
    ];

    fn write(&self, _: Target, out: &mut impl Output) {
        put_length(out, self.len());
        // The greatest first, as Redis does: it inserts them at the front when it reads them.
        for (score, member) in self.iter().rev() {
            put_string(out, member);
            out.put(&score.get().to_le_bytes());
        }
    }

    fn read<I: Input>(layout: Layout, seed: u64, input: &mut I) -> Result<Self, I::Error> {
        let mut set = SortedSetBuilder::new(seed);
        if let Layout::Scored(scores) = layout {
            let mut member = Vec::new();
            for _ in 0..input.length()? {
                member.clear();
                member.extend_from_slice(&input.string()?);
                let score = input.score(scores)?;
                set.add(&member, score).map_err(|what| input.damage(what))?;
                input.grow(set.memory_bytes())?;
            }
        } else {
            layout.each_tuple(input, |[member, score]| {
                set.add(member, Score::parse(score).ok_or("a score is not a number")?)?;
                Ok(set.memory_bytes())
            })?;
        }
        set.finish().map_err(|what| input.damage(what))
    }
}
