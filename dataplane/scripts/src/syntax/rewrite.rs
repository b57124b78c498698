//! Code for Luau: the tokens of a script, and what is added to them.
//! Guarantees that each token stays on its line. Leaves to the parser where something is added.

use std::fmt::Write;

use super::lexer::Token;

/// Functions that the code calls, in the order in which it receives them. `standard.luau` defines them.
pub(crate) const HELPERS: [&str; 8] = [
    "pass", "text", "pack", "iterator", "length", "equal", "unequal", "concat",
];

/// Start of added names. A script that declares such a name can only break itself.
const PREFIX: &str = "__tenure_";

/// Number of links after which a chain is cut. Luau has 255 registers, of which local variables may take 200.
const LINKS_MAX: usize = 32;

/// Ends a part of a chain of values, and begins the next one with its result.
const CUT: [&str; 2] = [";__tenure_value=", "__tenure_value "];

/// Code that was written so far. Positions in it are offsets in bytes.
pub(super) struct Output {
    text: String,
    line: usize,
}

/// Sequence of operators, of indexes and calls, or of branches.
pub(super) struct Chain {
    start: usize,
    links: usize,
    /// Start of the last cut.
    cut: Option<usize>,
}

impl Chain {
    /// Returns the start of the expression whose value is that of all links so far.
    pub(super) fn value_start(&self) -> usize {
        self.cut.map_or(self.start, |cut| cut + CUT[0].len())
    }
}

impl Output {
    pub(super) fn new() -> Self {
        let helpers = HELPERS.map(|name| format!("{PREFIX}{name}")).join(",");
        let text = format!("local {helpers}=... return function(...)");
        Self { text, line: 1 }
    }

    pub(super) fn finish(self) -> String {
        self.text + "end"
    }

    pub(super) fn len(&self) -> usize {
        self.text.len()
    }

    /// Returns the line of the last token. The first is 1.
    pub(super) fn line(&self) -> usize {
        self.line
    }

    pub(super) fn token(&mut self, token: &Token<'_>, line: usize) {
        self.text.extend((self.line..line).map(|_| '\n'));
        self.line = line;
        token.write_to(&mut self.text);
        self.text.push(' ');
    }

    pub(super) fn push(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// Makes the code from this position on the arguments of a helper.
    pub(super) fn wrap(&mut self, start: usize, helper: &str) {
        self.insert(start, &format!("{PREFIX}{helper}("));
        self.push(")");
    }

    /// Declares `arg` at the start of a function's body: as the table of its further arguments, or as nil.
    pub(super) fn declare_arg(&mut self, start: usize, is_table: bool) {
        let value = if is_table { "__tenure_pack(...)" } else { "nil" };
        self.text.insert_str(start, &format!("local arg={value};"));
    }

    /// Inserts text before the first token from this position on, and on its line.
    fn insert(&mut self, start: usize, text: &str) {
        let rest = self.text.get(start..).unwrap_or_default();
        let line_breaks = rest.bytes().take_while(|byte| *byte == b'\n').count();
        self.text.insert_str(start + line_breaks, text);
    }
}

/// Long chains.
///
/// ```text
///   a + b + c + d              (function() local value = a + b; value = value + c + d; return value end)()
///   a.b.c.d                    (function() local value = a.b; value = value.c; return value end)().d
///   if a then … elseif b …     do local part; if a then … else part = 1 end if part ~= 1 then elseif b … end
/// ```
impl Output {
    pub(super) fn begin_chain(&self) -> Chain {
        Chain {
            start: self.len(),
            links: 0,
            cut: None,
        }
    }

    /// Prepares for an operator, an index or a call.
    pub(super) fn link_value(&mut self, chain: &mut Chain) {
        if self.link(chain) {
            self.text.extend(CUT);
        }
    }

    /// Prepares for `elseif`.
    pub(super) fn link_branch(&mut self, chain: &mut Chain) {
        if self.link(chain) {
            let part = chain.links;
            // Writing to a string can't fail.
            _ = write!(self.text, "else {PREFIX}part={part} end if {PREFIX}part~={part} then ");
        }
    }

    /// Counts a link. Returns whether the chain is cut before it.
    fn link(&self, chain: &mut Chain) -> bool {
        chain.links += 1;
        let is_cut = chain.links.is_multiple_of(LINKS_MAX);
        if is_cut {
            chain.cut = Some(self.len());
        }
        is_cut
    }

    pub(super) fn end_operations(&mut self, chain: Chain, has_varargs: bool) {
        if chain.cut.is_some() {
            let cut = Some(self.len());
            self.text.extend(CUT);
            self.end_suffixes(&Chain { cut, ..chain }, has_varargs);
        }
    }

    /// Ends a chain of indexes and calls. Its last part stays outside of the added function: it may be assigned to, or have many values.
    pub(super) fn end_suffixes(&mut self, chain: &Chain, has_varargs: bool) {
        if let Some(cut) = chain.cut {
            let varargs = if has_varargs { "..." } else { "" };
            let end = format!(";return {PREFIX}value end)({varargs})");
            self.text.replace_range(cut..cut + CUT.concat().len(), &end);
            self.insert(chain.start, &format!("(function({varargs})local {PREFIX}value="));
        }
    }

    pub(super) fn end_branches(&mut self, chain: &Chain) {
        if chain.cut.is_some() {
            self.insert(chain.start, &format!("do local {PREFIX}part;"));
            self.push("end ");
        }
    }
}
