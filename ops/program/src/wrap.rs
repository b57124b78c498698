//! Line breaks for text that people read.
//! A word is never split, so that a URL or a path can be copied even if it is longer than a line.

/// Maximum width of a line, in characters.
pub const WIDTH: usize = 120;

/// Indentation that a continued line adds.
const HANGING: &str = "  ";

/// Breaks the lines of a text that are wider than [`WIDTH`].
pub fn wrapped(text: &str) -> String {
    let line = |line: &str| {
        if line.chars().count() <= WIDTH {
            return line.to_owned();
        }
        let words = line.trim_start_matches(' ');
        let indent = " ".repeat(line.len() - words.len());
        let parts = split(words, WIDTH.saturating_sub(indent.len() + HANGING.len()));
        format!("{indent}{}", parts.join(&format!("\n{indent}{HANGING}")))
    };
    Vec::from_iter(text.split('\n').map(line)).join("\n")
}

/// Splits one line into parts of at most `width` characters. Prefers the end of a clause, which keeps a command that follows it whole.
/// A command that is longer than a part is continued with ` \`, so that it can still be pasted.
pub fn split(mut line: &str, width: usize) -> Vec<String> {
    let (mut parts, mut is_command) = (Vec::new(), false);
    while line.chars().nth(width).is_some() {
        is_command |= line.starts_with("tenure ");
        let mark = if is_command { " \\" } else { "" };
        let Some((end, last)) = line.char_indices().nth(width.saturating_sub(mark.len())) else {
            break;
        };
        let fitting = &line[..end + last.len_utf8()];
        let clause = fitting.rfind(": ").max(fitting.rfind("; ")).map(|at| at + 1);
        let blank = clause
            .filter(|at| *at > width / 3 || line[*at..].starts_with(" tenure "))
            .or_else(|| fitting.rfind(' '));
        let Some(at) = blank.or_else(|| line.find(' ')) else {
            break;
        };
        is_command &= Some(at) != clause;
        parts.push(line[..at].trim_end_matches(' ').to_owned() + if is_command { mark } else { "" });
        line = line[at..].trim_start_matches(' ');
    }
    parts.extend((!line.is_empty() || parts.is_empty()).then(|| line.to_owned()));
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_after_a_clause_or_else_at_a_blank_and_never_in_a_word() {
        assert_eq!(split("to undo: tenure x y", 15), ["to undo:", "tenure x y"]);
        assert_eq!(split("one two three four", 7), ["one two", "three", "four"]);
        assert_eq!(split("a rediss://very-long b", 5), ["a", "rediss://very-long", "b"]);
        assert_eq!(split("äää öööö üü", 3), ["äää", "öööö", "üü"]);
        assert_eq!(split("tenure ca shop > ca.pem", 16), ["tenure ca shop \\", "> ca.pem"]);
        assert_eq!(split("", 0), [""]);
    }

    #[test]
    fn continued_lines_are_indented_and_no_word_is_lost() {
        let long = format!("first\n  {}\nlast\n", "wörd ".repeat(60).trim_end());
        let text = wrapped(&long);
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
        assert!(text.lines().nth(2).unwrap().starts_with("    wörd"), "{text}");
        assert_eq!(text.replace("\n    ", " "), long);
    }
}
