//! Code for `#[command]`: the command's part of the manifest, and an export that converts its arguments and calls its function.

use proc_macro::{Delimiter, TokenStream, TokenTree};

use crate::manifest;
use crate::parameter::{Argument, Parameter};
use crate::tokens::{Result, error, inside, is, split_at_commas, summary, text};

const OPTIONS: &str = r#"expected name = "…", write, allow_oom, fast or complexity = "…""#;

#[derive(Default)]
struct Options {
    name: Option<String>,
    complexity: String,
    writes: bool,
    allows_oom: bool,
    is_fast: bool,
}

/// Returns the manifest and the export for a function.
pub(crate) fn generate(options: TokenStream, function: TokenStream) -> Result<String> {
    let (options, tokens) = (Options::parse(&Vec::from_iter(options))?, Vec::from_iter(function));
    if let Some(word) = tokens.iter().find(|token| is(token, "async")) {
        return error(Some(word), "a command can't wait, so it can't be async");
    }
    let mut signature = tokens.iter().skip_while(|token| !is(token, "fn")).skip(1);
    let Some((function, list)) = signature
        .next()
        .zip(signature.find_map(|token| inside(token, Delimiter::Parenthesis)))
    else {
        return error(None, "#[command] belongs before a function");
    };
    let parameters = split_at_commas(&list)
        .map(Parameter::parse)
        .collect::<Result<Vec<_>>>()?;
    check_order(&parameters)?;
    let name = name(&options, function)?;

    let syntax = Vec::from_iter(
        [name.clone()]
            .into_iter()
            .chain(parameters.iter().map(Parameter::syntax)),
    )
    .join(" ");
    let summary = manifest::text(format!("{syntax}: {}", summary(&tokens)).trim_end_matches([':', ' ']));
    let (arity, flags, keys) = (arity(&parameters), options.flags(), keys(&parameters, options.writes));
    let complexity = manifest::text(&options.complexity);
    let command = format!(
        r#"{{"name":"{name}","arity":{arity},"flags":{flags:?},"keys":[{keys}],"summary":{summary},"complexity":{complexity}}}"#
    );
    let manifest = manifest::part("", &format!(r#""kind":"command","commands":[{command}]"#));
    let (reading, values) = reading(&parameters);
    // The function may have the name of any variable here, so it gets another one first.
    Ok(format!(
        r#"::tenure_sdk::export!({manifest}, "{name}" => fn __tenure_command(i32) -> i32 {{
            ::tenure_sdk::generated::run_command(|__tenure_args| {{
                let __tenure_function = {function};
                let args = __tenure_args;
                {reading}
                args.end()?;
                ::tenure_sdk::Reply::reply(__tenure_function({values}))
            }})
        }});"#
    ))
}

impl Options {
    fn parse(tokens: &[TokenTree]) -> Result<Self> {
        let mut options = Self::default();
        for option in split_at_commas(tokens) {
            let value = |token| text(token).map_or_else(|| error(Some(token), "expected a string"), Ok);
            match option {
                [word] if is(word, "write") => options.writes = true,
                [word] if is(word, "allow_oom") => options.allows_oom = true,
                [word] if is(word, "fast") => options.is_fast = true,
                [word, _, name] if is(word, "name") => options.name = Some(value(name)?),
                [word, _, complexity] if is(word, "complexity") => options.complexity = value(complexity)?,
                _ => return error(option.first(), OPTIONS),
            }
        }
        Ok(options)
    }

    fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.writes { "write" } else { "readonly" }];
        flags.extend((self.writes && !self.allows_oom).then_some("denyoom"));
        flags.extend(self.is_fast.then_some("fast"));
        flags
    }
}

/// Returns the name of the command, in upper case.
fn name(options: &Options, function: &TokenTree) -> Result<String> {
    let plugin = manifest::name().to_ascii_uppercase();
    let default = || format!("{plugin}.{}", function.to_string().trim_start_matches("r#"));
    let name = options.name.clone().unwrap_or_else(default).to_ascii_uppercase();
    let is_word = |word: &str| !word.is_empty() && word.chars().all(|sign| sign.is_ascii_alphanumeric() || sign == '_');
    match name.split_once('.') {
        Some((prefix, word)) if is_word(prefix) && is_word(word) => Ok(name),
        _ => error(None, "a command must be named PREFIX.WORD, with letters, digits and _"),
    }
}

/// Checks that the arguments of a client can be assigned in only one way, and that keys have fixed positions.
fn check_order(parameters: &[Parameter]) -> Result<()> {
    for (at, parameter) in parameters.iter().enumerate() {
        let mut earlier = parameters.iter().take(at);
        let is_open = |other: &Parameter| !other.is_named && (other.is_optional || other.is_repeated);
        let problem = if parameter.arguments.contains(&Argument::Key) && (parameter.is_named || parameter.is_optional) {
            "a key can't be optional or named, because clients must find it by its position"
        } else if earlier.clone().any(|other| !other.is_named && other.is_repeated) {
            "this parameter follows a Vec, which takes all other arguments: make that the last one, or #[named]"
        } else if earlier.clone().any(is_open) && (parameter.is_named || !parameter.is_optional) {
            "this parameter follows an Option, so a client couldn't leave that out: make that the last one, or #[named]"
        } else if !parameter.is_named && earlier.any(|other| other.is_named) {
            "this parameter follows a bool or a #[named] one: move it before them, or make it #[named]"
        } else if parameter.is_named
            && parameters[..at]
                .iter()
                .any(|other| other.is_named && other.word() == parameter.word())
        {
            "an earlier parameter has the same word: rename one"
        } else {
            continue;
        };
        return error(Some(&parameter.token), problem);
    }
    Ok(())
}

/// Returns the number of arguments with the name, negative for a minimum.
fn arity(parameters: &[Parameter]) -> String {
    let is_open = |parameter: &Parameter| parameter.is_optional || parameter.is_repeated || parameter.is_named;
    let sign = if parameters.iter().any(is_open) { "-" } else { "" };
    format!(
        "{sign}{}",
        1 + parameters.iter().map(Parameter::arguments_min).sum::<usize>()
    )
}

/// Returns the key specifications as JSON. Neighbours with the same access share one, because a manifest has at most four.
fn keys(parameters: &[Parameter], writes: bool) -> String {
    let (mut keys, mut position) = (Vec::<(i32, i32, usize, &str)>::new(), 0);
    for parameter in parameters {
        let access = if writes && !parameter.is_read { "RW" } else { "RO" };
        for argument in &parameter.arguments {
            position += 1;
            match keys.last_mut() {
                _ if *argument == Argument::Value => {}
                _ if parameter.is_repeated => keys.push((position, -1, parameter.arguments.len(), access)),
                Some((begin, last, _, same)) if *begin + *last + 1 == position && *same == access => *last += 1,
                _ => keys.push((position, 0, 1, access)),
            }
        }
    }
    let json =
        |(begin, last, step, access)| format!(r#"{{"begin":{begin},"last":{last},"step":{step},"access":"{access}"}}"#);
    Vec::from_iter(keys.into_iter().map(json)).join(",")
}

/// Returns statements that read `args`, and the expressions with which the function is called afterwards.
fn reading(parameters: &[Parameter]) -> (String, String) {
    const SYNTAX_ERROR: &str = "::tenure_sdk::generated::SYNTAX_ERROR";
    let (mut statements, mut arms, mut values) = (String::new(), String::new(), Vec::new());
    for (at, parameter) in parameters.iter().enumerate() {
        let (variable, read, word) = (format!("value_{at}"), parameter.reading(), parameter.word());
        if !parameter.is_named {
            let read = if parameter.is_optional {
                format!("args.optional(|args| {read})")
            } else {
                read
            };
            statements += &format!("let {variable} = {read}?;");
        } else if parameter.arguments.is_empty() {
            statements += &format!("let mut {variable} = false;");
            arms += &format!("word if word == {word:?}.as_bytes() => {variable} = true,");
        } else {
            statements += &format!("let mut {variable} = ::std::option::Option::None;");
            arms +=
                &format!("word if word == {word:?}.as_bytes() => {variable} = ::std::option::Option::Some({read}?),");
        }
        let is_required = parameter.is_named && !parameter.is_optional;
        values.push(if is_required {
            format!("{variable}.ok_or({SYNTAX_ERROR})?")
        } else {
            variable
        });
    }
    if !arms.is_empty() {
        statements += &format!(
            "while let ::std::option::Option::Some(word) = args.option() {{
                match word {{ {arms} _ => return ::tenure_sdk::Result::Err({SYNTAX_ERROR}.into()) }}
            }}"
        );
    }
    (statements, values.join(", "))
}
