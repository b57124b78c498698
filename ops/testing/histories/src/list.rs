//! List of unique elements, which clients append to and read as a whole.

use std::collections::BTreeMap;

use crate::{Model, Operation};

/// Model of a list.
#[derive(Debug, Clone, Copy)]
pub struct List;

/// Operation on a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListInput {
    /// Appends an element.
    Append(u64),
    /// Reads the whole list.
    Read,
}

/// Answer of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListAnswer {
    /// Reply to an append: the new length of the list.
    Length(usize),
    /// Reply to a read: all elements in their order.
    Elements(Vec<u64>),
}

impl Model for List {
    const NAME: &'static str = "list";
    type Input = ListInput;
    type Answer = ListAnswer;
    type State = Vec<u64>;

    fn is_read(input: &ListInput) -> bool {
        matches!(input, ListInput::Read)
    }

    fn step(state: &Self::State, input: &ListInput, answer: Option<&ListAnswer>) -> Option<Self::State> {
        // The search calls this function very often, so the state is copied only if the answer is possible.
        let fits = match (input, answer) {
            (_, None) => true,
            (ListInput::Append(_), Some(ListAnswer::Length(length))) => state.len() + 1 == *length,
            (ListInput::Read, Some(ListAnswer::Elements(elements))) => state == elements,
            (ListInput::Append(_), Some(ListAnswer::Elements(_))) | (ListInput::Read, Some(ListAnswer::Length(_))) => {
                false
            }
        };
        fits.then(|| match input {
            ListInput::Append(element) => state.iter().chain([element]).copied().collect(),
            ListInput::Read => state.clone(),
        })
    }
}

/// Acknowledged element that does not occur exactly once in the final list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("element {element}, appended by client {client}, occurs {times} times in the final list")]
pub struct NotOnce {
    /// Lost or duplicated element.
    pub element: u64,
    /// Client that appended it.
    pub client: u32,
    /// Number of occurrences.
    pub times: usize,
}

impl List {
    /// Finds acknowledged elements that were lost or duplicated. The linearizability check finds them too, but this
    /// result is easier to read.
    pub fn not_once(operations: &[Operation<Self>], final_list: &[u64]) -> Vec<NotOnce> {
        let mut times = BTreeMap::new();
        for element in final_list {
            *times.entry(*element).or_insert(0_usize) += 1;
        }
        let appended = operations.iter().filter_map(|operation| match operation.input {
            ListInput::Append(element) => operation.answer.as_ref().map(|_| (element, operation.client)),
            ListInput::Read => None,
        });
        appended
            .map(|(element, client)| NotOnce {
                element,
                client,
                times: times.get(&element).copied().unwrap_or(0),
            })
            .filter(|found| found.times != 1)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::ListAnswer::{Elements, Length};
    use super::ListInput::{Append, Read};
    use super::*;
    use crate::judge::testing::{accepts, answered, open, refuses};

    #[test]
    fn elements_stay_in_the_order_of_their_appends() {
        accepts::<List>(&[
            answered(1, 0, 1, Read, Elements(vec![])),
            answered(1, 2, 3, Append(7), Length(1)),
            answered(2, 4, 5, Append(8), Length(2)),
            answered(3, 6, 7, Read, Elements(vec![7, 8])),
        ]);
    }

    #[test]
    fn overlapping_appends_may_take_effect_in_either_order_but_all_reads_agree() {
        let history = |first: [u64; 2], second: [u64; 2]| {
            [
                answered(1, 0, 10, Append(7), Length(if first == [7, 8] { 1 } else { 2 })),
                answered(2, 0, 10, Append(8), Length(if first == [7, 8] { 2 } else { 1 })),
                answered(3, 11, 12, Read, Elements(first.to_vec())),
                answered(4, 11, 12, Read, Elements(second.to_vec())),
            ]
        };
        accepts::<List>(&history([7, 8], [7, 8]));
        accepts::<List>(&history([8, 7], [8, 7]));
        refuses::<List>(&history([7, 8], [8, 7]));
    }

    #[test]
    fn an_element_must_not_be_lost() {
        refuses::<List>(&[
            answered(1, 0, 1, Append(7), Length(1)),
            answered(1, 2, 3, Append(8), Length(2)),
            answered(2, 4, 5, Read, Elements(vec![8])),
        ]);
    }

    #[test]
    fn an_element_must_not_be_duplicated() {
        refuses::<List>(&[
            answered(1, 0, 1, Append(7), Length(1)),
            answered(2, 2, 3, Read, Elements(vec![7, 7])),
        ]);
        // An unknown outcome is no excuse: each call is executed at most once.
        refuses::<List>(&[open(1, 0, Append(7)), answered(2, 2, 3, Read, Elements(vec![7, 7]))]);
    }

    #[test]
    fn elements_must_not_be_reordered() {
        refuses::<List>(&[
            answered(1, 0, 1, Append(7), Length(1)),
            answered(1, 2, 3, Append(8), Length(2)),
            answered(2, 4, 5, Read, Elements(vec![8, 7])),
        ]);
    }

    #[test]
    fn elements_of_refused_appends_must_not_appear() {
        // The append of 8 was refused, so the history does not contain it.
        refuses::<List>(&[
            answered(1, 0, 1, Append(7), Length(1)),
            answered(2, 2, 3, Read, Elements(vec![7, 8])),
        ]);
    }

    #[test]
    fn the_length_after_an_append_includes_earlier_elements() {
        refuses::<List>(&[
            answered(1, 0, 1, Append(7), Length(1)),
            answered(2, 2, 3, Append(8), Length(1)),
        ]);
    }

    #[test]
    fn a_read_must_not_return_an_older_state_than_an_earlier_read() {
        refuses::<List>(&[
            answered(1, 0, 20, Append(7), Length(1)),
            answered(2, 1, 2, Read, Elements(vec![7])),
            answered(3, 3, 4, Read, Elements(vec![])),
        ]);
    }

    #[test]
    fn an_append_with_an_unknown_outcome_may_take_effect_late_or_never() {
        for seen in [vec![7, 9], vec![8, 7, 9], vec![7, 8, 9]] {
            accepts::<List>(&[
                open(2, 0, Append(8)),
                answered(1, 1, 2, Append(7), Length(if seen[0] == 8 { 2 } else { 1 })),
                answered(1, 3, 4, Append(9), Length(seen.len())),
                answered(3, 5, 6, Read, Elements(seen.clone())),
            ]);
        }
    }

    #[test]
    fn lost_and_duplicated_elements_are_found_in_the_final_list() {
        let operations = [
            answered(1, 0, 1, Append(7), Length(1)),
            answered(1, 2, 3, Append(8), Length(2)),
            open(2, 2, Append(9)),
            answered(3, 4, 5, Read, Elements(vec![7, 8])),
        ];
        assert_eq!(List::not_once(&operations, &[7, 8]), []);
        assert_eq!(List::not_once(&operations, &[7, 8, 9]), []);
        let found = List::not_once(&operations, &[8, 8]);
        let found: Vec<_> = found.iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "element 7, appended by client 1, occurs 0 times in the final list",
                "element 8, appended by client 1, occurs 2 times in the final list",
            ]
        );
    }
}
