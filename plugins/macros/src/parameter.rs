//! Parameters of a command's function. Their shape follows from how their types are written, so an alias of `Key` or `Vec` doesn't compile.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

use crate::tokens::{Result, attributes, error, inside, is, split_at_commas, ungrouped};

/// Attributes of parameters.
const NAMED: &str = "named";
const READ: &str = "read";

pub(crate) struct Parameter {
    /// Token of the name, for errors.
    pub(crate) token: TokenTree,
    pub(crate) name: String,
    /// Arguments of one value, in their order. Empty for a `bool`.
    pub(crate) arguments: Vec<Argument>,
    /// Whether the arguments follow the name of the parameter.
    pub(crate) is_named: bool,
    pub(crate) is_optional: bool,
    /// Whether the arguments repeat until the end.
    pub(crate) is_repeated: bool,
    /// Whether its keys are only read.
    pub(crate) is_read: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Argument {
    Key,
    Value,
}

impl Parameter {
    pub(crate) fn parse(tokens: &[TokenTree]) -> Result<Self> {
        let tokens = ungrouped(tokens);
        let (attributes, tokens) = attributes(&tokens);
        let has = |name| attributes.iter().any(|attribute| is_attribute(attribute, name));
        let colon = tokens.iter().position(|token| is(token, ":"));
        let Some(([.., token @ TokenTree::Ident(_)], [_, written @ ..])) = colon.map(|at| tokens.split_at(at)) else {
            return error(
                tokens.first(),
                "a parameter of a command needs a name and a type, as in `key: Key`",
            );
        };
        let optional = content(written, "Option");
        let value = optional.unwrap_or(written);
        let repeated = content(value, "Vec").filter(|element| !matches!(element, [byte] if is(byte, "u8")));
        let is_word = matches!(written, [only] if is(only, "bool"));
        Ok(Self {
            token: token.clone(),
            name: token
                .to_string()
                .trim_start_matches("r#")
                .trim_start_matches('_')
                .to_owned(),
            arguments: if is_word {
                Vec::new()
            } else {
                arguments(repeated.unwrap_or(value))
            },
            is_named: is_word || has(NAMED),
            is_optional: is_word || optional.is_some(),
            is_repeated: repeated.is_some(),
            is_read: has(READ),
        })
    }

    /// Returns the word that a client sends for a named parameter.
    pub(crate) fn word(&self) -> String {
        self.name.replace('_', "").to_ascii_uppercase()
    }

    /// Returns the smallest number of arguments that a client sends for it.
    pub(crate) fn arguments_min(&self) -> usize {
        if self.is_optional {
            0
        } else {
            usize::from(self.is_named) + self.arguments.len()
        }
    }

    /// Returns its syntax, as the documentation of Redis writes it.
    pub(crate) fn syntax(&self) -> String {
        let mut words = Vec::from_iter(self.is_named.then(|| self.word()));
        match self.arguments[..] {
            [] => {}
            [_] => words.push(self.name.clone()),
            ref tuple => words.extend(tuple.iter().map(|argument| argument.noun().to_owned())),
        }
        words.extend(self.is_repeated.then(|| "...".to_owned()));
        if self.is_optional {
            format!("[{}]", words.join(" "))
        } else {
            words.join(" ")
        }
    }

    /// Returns an expression that reads its arguments, without its name, from `args`.
    pub(crate) fn reading(&self) -> String {
        let each = Vec::from_iter(
            self.arguments
                .iter()
                .map(|argument| format!("args.{}()", argument.noun())),
        );
        let one = match &each[..] {
            [only] => only.clone(),
            tuple => format!("::tenure_sdk::Result::<_>::Ok(({}?))", tuple.join("?, ")),
        };
        if self.is_repeated {
            format!("args.repeated(|args| {one})")
        } else {
            one
        }
    }
}

impl Argument {
    fn noun(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }
}

/// Returns a function without the attributes of its parameters, which the compiler doesn't know.
pub(crate) fn without_attributes(function: TokenStream) -> TokenStream {
    let cleaned = function.into_iter().map(|token| {
        let Some(mut tokens) = inside(&token, Delimiter::Parenthesis) else {
            return token;
        };
        let is_ours = |pair: &[TokenTree]| {
            let (attributes, _) = attributes(pair);
            attributes
                .iter()
                .any(|attribute| is_attribute(attribute, NAMED) || is_attribute(attribute, READ))
        };
        while let Some(at) = tokens.windows(2).position(is_ours) {
            tokens.drain(at..at + 2);
        }
        let mut group = Group::new(Delimiter::Parenthesis, tokens.into_iter().collect());
        group.set_span(token.span());
        group.into()
    });
    cleaned.collect()
}

fn is_attribute(attribute: &[TokenTree], name: &str) -> bool {
    matches!(attribute, [only] if is(only, name))
}

/// Returns the type between `<` and `>`, which may be empty, if the outer type has this name.
fn content<'t>(written: &'t [TokenTree], name: &str) -> Option<&'t [TokenTree]> {
    let (path, generics) = written.split_at(written.iter().position(|token| is(token, "<")).unwrap_or(written.len()));
    let is_it = path.last().is_some_and(|last| is(last, name)) && !path.iter().any(|token| is(token, "&"));
    is_it.then(|| generics.get(1..generics.len().saturating_sub(1)).unwrap_or_default())
}

fn arguments(written: &[TokenTree]) -> Vec<Argument> {
    let argument = |written: &[TokenTree]| content(written, "Key").map_or(Argument::Value, |_| Argument::Key);
    let tuple = written.first().and_then(|first| inside(first, Delimiter::Parenthesis));
    let tuple = Vec::from_iter(split_at_commas(&ungrouped(&tuple.unwrap_or_default())).map(argument));
    if tuple.len() > 1 {
        tuple
    } else {
        vec![argument(written)]
    }
}
