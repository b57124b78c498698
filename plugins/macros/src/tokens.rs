//! Reading of tokens, and errors that point at them.

use proc_macro::{Delimiter, Group, Ident, Literal, Punct, Spacing, Span, TokenStream, TokenTree};

/// Error for the author of a plugin.
pub(crate) struct Error {
    span: Span,
    message: String,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Returns an error that points at a token, or without one at the attribute.
pub(crate) fn error<T>(at: Option<&TokenTree>, message: impl Into<String>) -> Result<T> {
    Err(Error {
        span: at.map_or_else(Span::call_site, TokenTree::span),
        message: message.into(),
    })
}

/// Returns the tokens of generated code, or those of `compile_error!`.
pub(crate) fn code_or_error(code: Result<String>) -> TokenStream {
    let parsed = code.and_then(|code| code.parse().or_else(|invalid| error(None, format!("{invalid}"))));
    parsed.unwrap_or_else(|Error { span, message }| {
        let message = TokenTree::from(Literal::string(&message));
        let tokens: [TokenTree; 3] = [
            Ident::new("compile_error", span).into(),
            Punct::new('!', Spacing::Alone).into(),
            Group::new(Delimiter::Brace, message.into()).into(),
        ];
        let placed = tokens.into_iter().map(|mut token| {
            token.set_span(span);
            token
        });
        placed.collect()
    })
}

/// Whether a token is this word or sign.
pub(crate) fn is(token: &TokenTree, text: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == text
}

/// Returns the content of a token that is a group with this delimiter.
pub(crate) fn inside(token: &TokenTree, delimiter: Delimiter) -> Option<Vec<TokenTree>> {
    let TokenTree::Group(group) = token else { return None };
    (group.delimiter() == delimiter).then(|| group.stream().into_iter().collect())
}

/// Returns tokens without the invisible groups that `macro_rules!` puts around types.
pub(crate) fn ungrouped(tokens: &[TokenTree]) -> Vec<TokenTree> {
    let flat = |token| inside(token, Delimiter::None).map_or_else(|| vec![token.clone()], |inner| ungrouped(&inner));
    tokens.iter().flat_map(flat).collect()
}

/// Splits tokens at the commas that are not between `<` and `>`.
pub(crate) fn split_at_commas(tokens: &[TokenTree]) -> impl Iterator<Item = &[TokenTree]> {
    let mut depth = 0;
    let parts = tokens.split(move |token| {
        depth += i32::from(is(token, "<")) - i32::from(is(token, ">"));
        depth <= 0 && is(token, ",")
    });
    parts.filter(|part| !part.is_empty())
}

/// Splits off the attributes at the start. Returns the content of each, and the rest.
pub(crate) fn attributes(mut tokens: &[TokenTree]) -> (Vec<Vec<TokenTree>>, &[TokenTree]) {
    let mut attributes = Vec::new();
    while let [hash, attribute, rest @ ..] = tokens
        && is(hash, "#")
    {
        attributes.extend(inside(attribute, Delimiter::Bracket));
        tokens = rest;
    }
    (attributes, tokens)
}

/// Returns the first paragraph of an item's doc comment, as one line.
pub(crate) fn summary(item: &[TokenTree]) -> String {
    let lines = attributes(item)
        .0
        .into_iter()
        .filter_map(|attribute| match &attribute[..] {
            [name, _, line] if is(name, "doc") => text(line),
            _ => None,
        });
    // The lines of a block comment are one attribute, and may start with stars.
    let lines = lines.flat_map(|text| match text.contains('\n') {
        true => Vec::from_iter(
            text.lines()
                .map(|line| line.trim_start().trim_start_matches('*').to_owned()),
        ),
        false => vec![text],
    });
    let paragraph = lines
        .skip_while(|line| line.trim().is_empty())
        .take_while(|line| !line.trim().is_empty());
    Vec::from_iter(paragraph.map(|line| line.trim().to_owned())).join(" ")
}

/// Returns the value of a string literal.
pub(crate) fn text(token: &TokenTree) -> Option<String> {
    let source = token.to_string();
    let (prefix, quoted) = source.split_once('"')?;
    let (content, _) = quoted.rsplit_once('"')?;
    if prefix.starts_with('r') {
        return Some(content.to_owned());
    }
    let (mut text, mut characters) = (String::new(), content.chars());
    while let Some(character) = characters.next() {
        text.push(match (character == '\\').then(|| characters.next()).flatten() {
            None => character,
            Some('u') => {
                let digits: String = characters.by_ref().skip(1).take_while(|digit| *digit != '}').collect();
                char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?
            }
            Some('n') => '\n',
            Some('r' | 't') => ' ',
            Some(escaped) => escaped,
        });
    }
    Some(text)
}
