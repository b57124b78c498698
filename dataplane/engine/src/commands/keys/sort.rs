//! SORT and SORT_RO: sort the elements of a list, set or sorted set, optionally by the values of other keys.
//! Patterns may name millions of keys. So these are read without recording their use, expired ones are hidden instead of deleted, and the
//! reply waits for all earlier writes of the shard. ALPHA compares bytes, whatever the locale is.

use std::borrow::Cow;
use std::ops::Range;

use crate::command::{Call, Command, Flags, OptionKeys, specs};
use crate::commands::{Steps, select, store};
use crate::event::Event;
use crate::number::integer;
use crate::{Args, CommandError, Hash, Image, ListChange, ListEnd, Score, ValueRef};

const COMPLEXITY: &str = "O(N+M*log(M)) for N elements, of which M are up to the end of the LIMIT";

/// Steps for sorting an element. Also limits the temporary memory, which is about 72 bytes for each.
const ELEMENT_STEPS: usize = 4;
/// Steps for looking up a key.
const KEY_STEPS: usize = 2;
/// Bytes of a key or weight that take one further step.
const BYTES_PER_STEP: usize = 64;

pub(super) const SORT: Command = Command::new(
    specs::SORT
        .with(Flags::ALL_KEYS.and(Flags::AMPLIFIES))
        .with_option_keys(option_keys)
        .doc(
            "Returns or stores the elements of a list, set or sorted set in order.",
            COMPLEXITY,
        ),
    |call| sort(call, true),
);

pub(super) const SORT_RO: Command = Command::new(
    specs::SORT_RO
        .with(Flags::ALL_KEYS)
        .with_option_keys(|args| OptionKeys {
            destination: None,
            ..option_keys(args)
        })
        .doc(
            "Returns the elements of a list, set or sorted set in order.",
            COMPLEXITY,
        ),
    |call| sort(call, false),
);

fn option_keys(args: Args<'_>) -> OptionKeys<'_> {
    let options = Options::parse(args, true).unwrap_or_default();
    OptionKeys {
        destination: options.destination,
        prefixes: options.prefixes().collect(),
        pattern_option: options.pattern_option,
    }
}

fn sort(call: &mut Call<'_>, may_store: bool) -> Result<(), CommandError> {
    let (args, options) = (call.args, Options::parse(call.args, may_store)?);
    call.image.entry(&args[1])?;
    if options.prefixes().next().is_some() {
        call.image.look_at_all();
    }
    let mut reader = Reader {
        image: call.image,
        steps: Steps::new(),
        key: Vec::new(),
    };
    let (elements, order) = reader.elements(&args[1], &options)?;
    let elements = reader.sorted(&elements, order, &options)?;
    let patterns = if options.get.is_empty() {
        &[Pattern::Element][..]
    } else {
        &options.get
    };
    reader.steps.spend(elements.len().saturating_mul(patterns.len() - 1))?;
    let pairs = elements
        .iter()
        .flat_map(|element| patterns.iter().map(move |pattern| (*pattern, *element)));
    let mut values = pairs.map(|(pattern, element)| reader.get(pattern, element));
    let len = elements.len() * patterns.len();
    let Some(at) = options.destination else {
        call.reply.array(len);
        return values.try_for_each(|value| {
            call.reply.bulk_or_null(value?);
            call.reply.check_length()
        });
    };
    let stored = store::copy(call, values.map(|value| value.map(Option::unwrap_or_default)))?;
    let (end, elements) = (ListEnd::Right, stored.as_args().iter().collect());
    store::write(
        call,
        &args[at],
        Event::list("sortstore"),
        ListChange::Push { end, elements },
        len,
    )
}

/// Options of SORT.
#[derive(Default)]
struct Options<'a> {
    by: Option<Pattern<'a>>,
    /// Whether any BY has a pattern without a star.
    keeps_order: bool,
    get: Vec<Pattern<'a>>,
    /// LIMIT: offset and count. `None`: all elements.
    limit: Option<(usize, usize)>,
    is_descending: bool,
    is_alphabetic: bool,
    /// Position of the key after STORE.
    destination: Option<usize>,
    /// First of the options GET, and BY with a star.
    pattern_option: Option<&'static str>,
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>, may_store: bool) -> Result<Self, CommandError> {
        let (mut options, mut words) = (Self::default(), args.from(2).iter());
        while let Some(word) = words.next() {
            let left = words.len();
            let mut next = || words.next().unwrap_or_default();
            match (word.to_ascii_uppercase().as_slice(), left) {
                (b"ASC", _) => options.is_descending = false,
                (b"DESC", _) => options.is_descending = true,
                (b"ALPHA", _) => options.is_alphabetic = true,
                (b"LIMIT", 2..) => {
                    let (offset, count) = (integer(next())?.try_into(), integer(next())?.try_into());
                    options.limit = Some((offset.unwrap_or(0), count.unwrap_or(usize::MAX)));
                }
                (b"BY", 1..) => match Pattern::parse(next()) {
                    pattern @ Pattern::Key { .. } => {
                        options.by = Some(pattern);
                        options.pattern_option.get_or_insert("BY");
                    }
                    Pattern::Element | Pattern::Nothing => options.keeps_order = true,
                },
                (b"GET", 1..) => {
                    options.get.push(Pattern::parse(next()));
                    options.pattern_option.get_or_insert("GET");
                }
                (b"STORE", 1..) if may_store => {
                    options.destination = Some(args.len() - left);
                    next();
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }

    /// Returns the beginnings of the keys that patterns name.
    fn prefixes(&self) -> impl Iterator<Item = &'a [u8]> {
        self.by.iter().chain(&self.get).filter_map(|pattern| match pattern {
            Pattern::Key { prefix, .. } => Some(*prefix),
            Pattern::Element | Pattern::Nothing => None,
        })
    }

    /// Returns the ranks that LIMIT selects among this many elements.
    fn ranks(&self, len: usize) -> Range<usize> {
        let (offset, count) = self.limit.unwrap_or((0, len));
        offset.min(len)..offset.saturating_add(count).min(len)
    }
}

/// Argument of BY or GET.
#[derive(Clone, Copy)]
enum Pattern<'a> {
    /// `#`: the element itself.
    Element,
    /// `PREFIX*SUFFIX[->FIELD]`: the string, or a field of the hash, at the key in which the element replaces the star.
    Key {
        prefix: &'a [u8],
        suffix: &'a [u8],
        field: Option<&'a [u8]>,
    },
    /// Pattern without a star, which names no value.
    Nothing,
}

impl<'a> Pattern<'a> {
    fn parse(text: &'a [u8]) -> Self {
        let Some(star) = text.iter().position(|byte| *byte == b'*') else {
            return if text == b"#" { Self::Element } else { Self::Nothing };
        };
        let (prefix, rest) = (&text[..star], &text[star + 1..]);
        let arrow = rest.windows(3).position(|bytes| bytes.starts_with(b"->"));
        Self::Key {
            prefix,
            suffix: &rest[..arrow.unwrap_or(rest.len())],
            field: arrow.map(|at| &rest[at + 2..]),
        }
    }
}

/// Element of a value. A set of integers doesn't store their digits.
type Element<'a> = Cow<'a, [u8]>;

/// Order in which elements are returned.
#[derive(Clone, Copy)]
enum Order<'a> {
    /// Order of the list or sorted set. The LIMIT is already applied.
    Given,
    /// By the values of a pattern, as numbers.
    Numeric(Pattern<'a>),
    /// By the values of a pattern, as bytes.
    Alphabetic(Pattern<'a>),
}

/// Reads elements and the keys that they name, up to the limit of work.
struct Reader<'i> {
    image: &'i Image,
    steps: Steps,
    /// Buffer for the names of keys.
    key: Vec<u8>,
}

impl<'i> Reader<'i> {
    /// Returns the elements of a key, and the order that they still need.
    fn elements<'o>(
        &mut self,
        key: &[u8],
        options: &Options<'o>,
    ) -> Result<(Vec<Element<'i>>, Order<'o>), CommandError> {
        let value = self.image.live(key);
        let len = match value {
            None => 0,
            Some(ValueRef::List(list)) => list.len(),
            Some(ValueRef::Set(set)) => set.len(),
            Some(ValueRef::SortedSet(set)) => set.len(),
            Some(ValueRef::String(_) | ValueRef::Hash(_) | ValueRef::Stream(_)) => return Err(CommandError::WrongType),
        };
        let (by, wanted) = (options.by.unwrap_or(Pattern::Element), options.ranks(len));
        let (order, ranks) = match (options.keeps_order, value) {
            (false, _) if options.is_alphabetic => (Order::Alphabetic(by), 0..len),
            (false, _) => (Order::Numeric(by), 0..len),
            // A set has no order. Redis sorts it too where the result is stored or read by a script.
            (true, Some(ValueRef::Set(_))) => (Order::Alphabetic(Pattern::Element), 0..len),
            (true, _) if options.is_descending => (Order::Given, len - wanted.end..len - wanted.start),
            (true, _) => (Order::Given, wanted),
        };
        self.steps.spend(ranks.len() * ELEMENT_STEPS)?;
        let mut elements: Vec<_> = match value {
            Some(ValueRef::List(list)) => list.range(ranks).map(Cow::Borrowed).collect(),
            Some(ValueRef::Set(set)) => set.iter().collect(),
            Some(ValueRef::SortedSet(set)) => set.range(ranks).map(|(_, member)| member.into()).collect(),
            Some(ValueRef::String(_) | ValueRef::Hash(_) | ValueRef::Stream(_)) | None => Vec::new(),
        };
        if matches!(order, Order::Given) && options.is_descending {
            elements.reverse();
        }
        Ok((elements, order))
    }

    /// Returns the elements within the LIMIT, in order.
    fn sorted<'e>(
        &mut self,
        elements: &'e [Element<'_>],
        order: Order<'_>,
        options: &Options<'_>,
    ) -> Result<Vec<&'e [u8]>, CommandError>
    where
        'i: 'e,
    {
        let mut weight = |by, element: &'e [u8]| {
            let weight = self.get(by, element)?;
            self.steps
                .spend((element.len() + weight.map_or(0, <[u8]>::len)) / BYTES_PER_STEP)?;
            Ok(weight)
        };
        match order {
            Order::Given => Ok(elements.iter().map(|element| &**element).collect()),
            Order::Alphabetic(by) => sorted_by(elements, options, |element| weight(by, element)),
            Order::Numeric(by) => sorted_by(elements, options, |element| {
                let number = weight(by, element)?.map_or(Some(Score::ZERO), Score::parse);
                let number = number.ok_or(CommandError::invalid(
                    "One or more scores can't be converted into double",
                ))?;
                Ok((number, element))
            }),
        }
    }

    /// Returns the value that a pattern names for an element. `None` if it is missing, expired or of another type.
    fn get<'e>(&mut self, pattern: Pattern<'_>, element: &'e [u8]) -> Result<Option<&'e [u8]>, CommandError>
    where
        'i: 'e,
    {
        let Pattern::Key { prefix, suffix, field } = pattern else {
            return Ok(matches!(pattern, Pattern::Element).then_some(element));
        };
        let bytes = prefix.len() + element.len() + suffix.len() + field.map_or(0, <[u8]>::len);
        self.steps.spend(KEY_STEPS + bytes / BYTES_PER_STEP)?;
        self.key.clear();
        [prefix, element, suffix]
            .iter()
            .for_each(|part| self.key.extend_from_slice(part));
        let (image, key) = (self.image, &self.key);
        let Some(field) = field else {
            return Ok(image.unexpired(key));
        };
        let field = image.unexpired(key).and_then(|hash: &Hash| hash.get(field));
        Ok(field
            .filter(|field| !image.clock().hides(field))
            .map(|field| field.value))
    }
}

/// Returns the elements within the LIMIT, in the order of their weights. Those with equal weights keep their order.
fn sorted_by<'e, W: Ord>(
    elements: &'e [Element<'_>],
    options: &Options<'_>,
    mut weight: impl FnMut(&'e [u8]) -> Result<W, CommandError>,
) -> Result<Vec<&'e [u8]>, CommandError> {
    let mut weights = Vec::with_capacity(elements.len());
    for (index, element) in elements.iter().enumerate() {
        weights.push((weight(element)?, index));
    }
    let ranks = options.ranks(elements.len());
    select(&mut weights, ranks.end, |one, other| match options.is_descending {
        true => other.0.cmp(&one.0).then(one.1.cmp(&other.1)),
        false => one.cmp(other),
    });
    Ok(weights[ranks].iter().map(|(_, index)| &*elements[*index]).collect())
}
