//! Paths and attributes in Rust source, found by its tokens. So comments and strings are ignored, and the inside of macros is not.

use proc_macro2::{Delimiter, Group, Ident, Spacing, TokenStream, TokenTree};

/// Path or other name in a file, with its last line.
#[derive(Clone, Default)]
pub(crate) struct Named {
    pub(crate) parts: Vec<String>,
    pub(crate) line: usize,
}

pub(crate) fn trees(tokens: TokenStream) -> Vec<TokenTree> {
    tokens.into_iter().collect()
}

/// Parses a path, and all paths inside of its braces.
pub(crate) fn path(mut so_far: Named, tokens: &[TokenTree], named: &mut Vec<Named>) {
    match tokens.first() {
        Some(TokenTree::Ident(part)) => {
            so_far.parts.push(word(part));
            so_far.line = part.span().start().line;
            match tokens.get(1..3) {
                Some(separator) if is_path_separator(separator) => path(so_far, &tokens[3..], named),
                _ => named.push(so_far),
            }
        }
        Some(TokenTree::Group(group)) if group.delimiter() == Delimiter::Brace => {
            let is_comma = |token: &TokenTree| matches!(token, TokenTree::Punct(comma) if comma.as_char() == ',');
            for item in trees(group.stream()).split(is_comma) {
                path(so_far.clone(), item, named);
            }
        }
        Some(TokenTree::Punct(star)) if star.as_char() == '*' => {
            so_far.parts.push("*".to_owned());
            named.push(so_far);
        }
        // The path ends here, as in `std::mem::size_of::<T>`.
        Some(_) if !so_far.parts.is_empty() => named.push(so_far),
        _ => {}
    }
}

/// Whether the group belongs to an attribute `#[…]` or `#![…]`.
pub(crate) fn is_attribute(before: &[TokenTree], group: &Group) -> bool {
    let hash_at = match before {
        [.., hash, TokenTree::Punct(not)] if not.as_char() == '!' => Some(hash),
        _ => before.last(),
    };
    group.delimiter() == Delimiter::Bracket && is_punct(hash_at, '#')
}

/// Returns the name of an identifier without `r#`.
pub(crate) fn word(ident: &Ident) -> String {
    let word = ident.to_string();
    word.strip_prefix("r#").map(str::to_owned).unwrap_or(word)
}

pub(crate) fn is_punct(token: Option<&TokenTree>, letter: char) -> bool {
    matches!(token, Some(TokenTree::Punct(punct)) if punct.as_char() == letter)
}

fn is_path_separator(tokens: &[TokenTree]) -> bool {
    matches!(tokens, [TokenTree::Punct(first), TokenTree::Punct(second)]
        if first.as_char() == ':' && first.spacing() == Spacing::Joint && second.as_char() == ':')
}
