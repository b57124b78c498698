//! Text that is safe to show on a terminal, whoever wrote it.

/// Replaces control characters and line breaks with spaces.
pub fn printable(text: &str) -> String {
    let letter = |letter: char| if is_unprintable(letter) { ' ' } else { letter };
    text.chars().map(letter).collect()
}

/// Replaces control characters with spaces, but keeps line breaks.
pub fn printable_lines(text: &str) -> String {
    let lines: Vec<String> = text.split('\n').map(printable).collect();
    lines.join("\n")
}

/// Whether a terminal would interpret the character instead of showing it: control characters, and those that change
/// the direction of the text.
pub fn is_unprintable(letter: char) -> bool {
    let changes_direction =
        matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}' | '\u{61c}');
    changes_direction || letter.is_control()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_marks_of_direction_become_spaces() {
        for mark in [
            "\u{202a}", "\u{202e}", "\u{2066}", "\u{2069}", "\u{200e}", "\u{200f}", "\u{61c}",
        ] {
            assert_eq!(printable(&format!("a{mark}b")), "a b", "{mark:?}");
        }
        assert_eq!(printable("é\u{2065}→\u{5d0}"), "é\u{2065}→\u{5d0}");
        assert_eq!(printable_lines("a\r\nb\x1b\n"), "a \nb \n");
    }
}
