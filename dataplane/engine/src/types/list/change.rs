//! Changes of lists.

use std::ops::Range;

use crate::effect::{encoded, encoded_choice, in_memory};
use crate::event::Event;
use crate::types::{ApplyChange, Value};
use crate::{Applied, List, ListEnd};

encoded! {
    /// Change of some elements of a list.
    pub enum ListChange<'a> {
        /// Inserts elements at an end, one after the other: the last one is the outermost then.
        Push {
            /// The end.
            end: ListEnd,
            /// The elements.
            elements: Vec<&'a [u8]>,
        } = 1,
        /// Removes elements from an end.
        Pop {
            /// The end.
            end: ListEnd,
            /// Number of elements, or all if the list has fewer.
            count: u64,
        } = 2,
        /// Inserts an element.
        Insert {
            /// Index from 0. Nothing happens if the list is shorter, or doesn't exist.
            index: u64,
            /// The element.
            element: &'a [u8],
        } = 3,
        /// Replaces an element.
        Set {
            /// Index from 0. Nothing happens if the list is shorter.
            index: u64,
            /// The new element.
            element: &'a [u8],
        } = 4,
        /// Removes the elements that are equal to this one.
        RemoveEqual {
            /// End at which the search begins.
            from: ListEnd,
            /// Maximum number of elements; 0: no limit.
            count: u64,
            /// The element.
            element: &'a [u8],
        } = 5,
    }
}

encoded_choice!(ListEnd { Left = 0, Right = 1 });

/// Elements that a change replaced.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    /// Index of the first one.
    index: usize,
    /// Number of elements that are there instead.
    new: usize,
    old: List,
}

impl ListEnd {
    pub(crate) const fn push_event(self) -> Event {
        Event::list(match self {
            Self::Left => "lpush",
            Self::Right => "rpush",
        })
    }

    pub(crate) const fn pop_event(self) -> Event {
        Event::list(match self {
            Self::Left => "lpop",
            Self::Right => "rpop",
        })
    }
}

impl ApplyChange for List {
    type Change<'a> = ListChange<'a>;
    type Undo = Replaced;

    fn apply(&mut self, change: &ListChange<'_>, _: u64, undo: Option<&mut Replaced>) -> Applied {
        let before = self.len();
        match change {
            ListChange::Push { end, elements } => {
                if let Some(undo) = undo {
                    undo.index = end.places(0, before).start;
                    undo.new = elements.len();
                }
                elements.iter().for_each(|element| self.push(*end, element));
            }
            ListChange::Pop { end, count } => self.replace(end.places(in_memory(*count), before), None, undo),
            ListChange::Insert { index, element } => {
                let index = in_memory(*index);
                if index <= before && before > 0 {
                    self.replace(index..index, Some(element), undo);
                }
            }
            ListChange::Set { index, element } => {
                let index = in_memory(*index);
                if index < before {
                    self.replace(index..index + 1, Some(element), undo);
                }
            }
            ListChange::RemoveEqual { from, count, element } => {
                let span = undo.is_some().then(|| self.span_of_equal(element, *from, *count));
                let old = span.map(|span| (span.start, self.copy(span)));
                let removed = self.remove_equal(element, *from, at_most(*count));
                if let Some((undo, (index, old))) = undo.zip(old) {
                    let new = old.len() - removed;
                    *undo = Replaced { index, new, old };
                }
            }
        }
        Applied {
            added: self.len().saturating_sub(before),
            removed: before.saturating_sub(self.len()),
        }
    }

    fn elements_added(change: &ListChange<'_>) -> Option<usize> {
        match change {
            ListChange::Push { elements, .. } => Some(elements.len()),
            ListChange::Insert { .. } | ListChange::Set { .. } => Some(1),
            ListChange::Pop { .. } | ListChange::RemoveEqual { .. } => None,
        }
    }

    fn event(change: &ListChange<'_>) -> Event {
        match change {
            ListChange::Push { end, .. } => end.push_event(),
            ListChange::Pop { end, .. } => end.pop_event(),
            ListChange::Insert { .. } => Event::list("linsert"),
            ListChange::Set { .. } => Event::list("lset"),
            ListChange::RemoveEqual { .. } => Event::list("lrem"),
        }
    }

    fn undo(&mut self, Replaced { index, new, old }: Replaced, _: u64) {
        self.remove(index..index + new);
        self.put(index, old);
    }

    fn undo_bytes(undo: &Replaced) -> usize {
        undo.old.memory_bytes()
    }
}

/// Returns the number of elements that [`ListChange::RemoveEqual`] removes at most.
fn at_most(count: u64) -> usize {
    if count == 0 { usize::MAX } else { in_memory(count) }
}

impl List {
    /// Returns the indexes from the first to the last element that [`ListChange::RemoveEqual`] removes. Its undo copies these.
    pub(super) fn span_of_equal(&self, element: &[u8], from: ListEnd, count: u64) -> Range<usize> {
        let span = |elements: &mut dyn Iterator<Item = &[u8]>| {
            let equal = elements.enumerate().filter(|(_, other)| *other == element);
            let mut places = equal.map(|(place, _)| place).take(at_most(count));
            let first = places.next();
            first.map_or(0..0, |first| first..places.last().unwrap_or(first) + 1)
        };
        match from {
            ListEnd::Left => span(&mut self.iter()),
            ListEnd::Right => {
                let Range { start, end } = span(&mut self.iter().rev());
                self.len() - end..self.len() - start
            }
        }
    }

    fn copy(&self, places: Range<usize>) -> Self {
        let mut copy = Self::default();
        self.range(places)
            .for_each(|element| copy.push(ListEnd::Right, element));
        copy
    }

    /// Replaces some elements by one, or by none. What is noted is moved, not copied.
    fn replace(&mut self, indices: Range<usize>, new: Option<&[u8]>, undo: Option<&mut Replaced>) {
        let index = indices.start;
        match undo {
            Some(undo) => {
                let (new, old) = (usize::from(new.is_some()), self.take(indices));
                *undo = Replaced { index, new, old };
            }
            None => self.remove(indices),
        }
        if let Some(element) = new {
            self.insert(index, element);
        }
    }
}
