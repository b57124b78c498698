//! Code for `#[policy]`.

use proc_macro::{TokenStream, TokenTree};

use crate::manifest;
use crate::tokens::{Result, error, is, summary};

/// Returns the manifest and the exports for an `impl`.
pub(crate) fn generate(options: TokenStream, implementation: TokenStream) -> Result<String> {
    if let Some(option) = options.into_iter().next() {
        return error(Some(&option), "#[policy] has no options");
    }
    let tokens = Vec::from_iter(implementation);
    let (kind, policy) = match tokens
        .iter()
        .position(|token| is(token, "for"))
        .map(|at| tokens.split_at(at))
    {
        Some(([.., name], [_, policy @ .., _])) if is(name, "Scorer") => ("scorer", policy),
        Some(([.., name], [_, policy @ .., _])) if is(name, "Queue") => ("queue", policy),
        _ => {
            return error(
                None,
                "#[policy] belongs before `impl Scorer for …` or `impl Queue for …`",
            );
        }
    };
    let policy = TokenStream::from_iter(policy.iter().map(TokenTree::clone));
    let manifest = manifest::part(&summary(&tokens), &format!(r#""kind":"evict","policy":"{kind}""#));
    Ok(format!(
        r#"::tenure_sdk::export!({manifest},
            "init" => fn __tenure_init() -> usize {{ ::tenure_sdk::generated::address() }},
            "tenure_evict_1_0" => fn __tenure_round(i32) -> i32 {{
                ::std::thread_local!(
                    static __TENURE_ROUNDS: ::std::cell::RefCell<::tenure_sdk::generated::Rounds<{policy}>> = ::std::default::Default::default()
                );
                __TENURE_ROUNDS.with_borrow_mut(|rounds| rounds.{kind}());
                0
            }}
        );"#
    ))
}
