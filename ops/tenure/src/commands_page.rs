//! Generates `ops/docs/reference/commands.md` from the help of all commands, and checks that the page in the tree is current.

use std::fs;

use clap::{Arg, Command, CommandFactory};

use crate::commands::Cli;

/// Start of the line after which the page is generated.
const MARKER: &str = "<!-- The rest is generated";

/// Heading of the flags that all commands for the control plane have. The page lists them once.
const SHARED: &str = "Control plane";

#[test]
fn the_page_has_every_command_and_flag() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands.md");
    let committed = fs::read_to_string(file).unwrap();
    let (head, rest) = committed.split_once(MARKER).unwrap();
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let create = root
        .find_subcommand("cluster")
        .unwrap()
        .find_subcommand("create")
        .unwrap();
    let (marker, shared, all) = (rest.lines().next().unwrap(), flags(create, true), sections(&root, "##"));
    let page = format!(
        "{head}{MARKER}{marker}\n{}\n## Common flags\n{shared}{all}",
        index(&root)
    );
    if std::env::var_os("TENURE_WRITE_PAGE").is_some() {
        return fs::write(file, page).unwrap();
    }
    assert!(
        page == committed,
        "ops/docs/reference/commands.md is out of date\nhint: TENURE_WRITE_PAGE=1 cargo test -p tenure --bin tenure commands_page"
    );
}

/// Returns a table of the commands below one.
fn index(parent: &Command) -> String {
    let rows = String::from_iter(visible(parent).map(|command| {
        let (name, about) = (command.get_bin_name().unwrap(), line(command.get_about().unwrap()));
        format!(
            "| [`{name}`](#{}) | {} |\n",
            name.replace(' ', "-"),
            about.split(". ").next().unwrap().trim_end_matches('.')
        )
    }));
    format!("\n| command | what it does |\n|---|---|\n{rows}")
}

/// Returns the sections of all commands below one.
fn sections(parent: &Command, level: &str) -> String {
    String::from_iter(visible(parent).map(|command| {
        let about = line(command.get_long_about().or(command.get_about()).unwrap());
        let heading = format!("\n{level} `{}`\n\n{about}\n", command.get_bin_name().unwrap());
        if visible(command).next().is_some() {
            return heading + &sections(command, &format!("{level}#"));
        }
        let usage = command.clone().render_usage().to_string().replace("Usage: ", "");
        let has_shared = command
            .get_arguments()
            .any(|flag| flag.get_help_heading() == Some(SHARED));
        let shared = if has_shared {
            "\nAlso takes [common flags](#common-flags).\n"
        } else {
            ""
        };
        let example = command.get_after_long_help().or(command.get_after_help());
        let example = example.map_or(String::new(), |text| {
            format!("\n```text\n{}\n```\n", text.to_string().trim_end())
        });
        format!(
            "{heading}\n```text\n{usage}\n```\n{}{shared}{example}",
            flags(command, false)
        )
    }))
}

/// Returns a table of the shared flags of a command, or of the others.
fn flags(command: &Command, shared: bool) -> String {
    let is_listed = |flag: &&Arg| {
        !flag.is_hide_set() && flag.get_id() != "help" && (flag.get_help_heading() == Some(SHARED)) == shared
    };
    let rows = String::from_iter(command.get_arguments().filter(is_listed).map(|flag| {
        let mut meaning = line(flag.get_long_help().or(flag.get_help()).unwrap());
        let values = Vec::from_iter(
            flag.get_possible_values()
                .iter()
                .map(|value| format!("`{}`", value.get_name())),
        );
        if flag.get_action().takes_values() && !values.is_empty() {
            meaning += &format!(" Values: {}.", values.join(", "));
        }
        if let (true, [default]) = (flag.get_action().takes_values(), flag.get_default_values()) {
            meaning += &format!(" Default `{}`.", default.display());
        }
        let short = flag
            .get_short()
            .map_or(String::new(), |letter| format!("`-{letter}`, "));
        format!("| {short}`{}` | {meaning} |\n", flag.to_string().replace('|', "\\|"))
    }));
    if rows.is_empty() {
        rows
    } else {
        format!("\n| argument | meaning |\n|---|---|\n{rows}")
    }
}

fn visible(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|command| !command.is_hide_set())
}

/// Turns help into one line of Markdown that ends with a full stop. Every second part between backticks is code.
fn line(help: &impl ToString) -> String {
    let text = Vec::from_iter(help.to_string().split_whitespace())
        .join(" ")
        .replace('|', "\\|");
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    });
    format!("{}.", Vec::from_iter(parts).join("`").trim_end_matches('.'))
}
