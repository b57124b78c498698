//! Passwords of cluster users on the command line.
//! No password is in `argv`, which every user of the machine can read. Only generated passwords are shown.

use std::env;
use std::fs;
use std::io::{Write, stderr, stdin};
use std::path::Path;

use anyhow::{Context, anyhow};
use rand::RngExt;
use rand::distr::Alphanumeric;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use tenure_program::failure::{Failure, OrHint};

/// Length of generated passwords: 190 random bits.
const GENERATED_LETTERS: usize = 32;

/// Reads the password from `--password-file`, if that flag is set.
pub(crate) fn from_file(file: Option<&Path>) -> Result<Option<String>, Failure> {
    file.map(read_file).transpose()
}

/// Reads the password from a file with one line, without the line end.
fn read_file(path: &Path) -> Result<String, Failure> {
    let shown = path.display();
    let text = fs::read_to_string(path).with_context(|| format!("could not read {shown}"));
    let text = text.or_hint("--password-file needs a file with one line: the password")?;
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() || password.contains(['\r', '\n']) {
        let error = anyhow!("{shown} must contain exactly one line");
        return Err(Failure::usage(error, "write only the password to the file"));
    }
    Ok(password.to_owned())
}

/// Generates a random password of letters and digits, which need no quotes in a shell, a URL or a file.
pub(crate) fn generate() -> String {
    let mut rng = rand::rng();
    let letters = (0..GENERATED_LETTERS).map(|_| char::from(rng.sample(Alphanumeric)));
    letters.collect()
}

/// Returns the password in the file or in TENURE_PASSWORD, if there is one.
pub(super) fn given(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let of_environment = || env::var("TENURE_PASSWORD").ok().filter(|password| !password.is_empty());
    Ok(from_file(file)?.or_else(of_environment))
}

/// Returns the password for a login. Asks for it at a terminal if none is given.
pub(super) fn for_login(file: Option<&Path>) -> Result<String, Failure> {
    given(file)?.or_else(ask).ok_or_else(|| {
        let error = anyhow!("no password given; the control plane does not store passwords");
        Failure::usage(
            error,
            "set --password-file FILE or TENURE_PASSWORD to the password that was shown at the creation; \
             tenure user update CLUSTER USER --replace-password replaces a lost one",
        )
    })
}

/// Reads a password without showing it. Returns `None` if stdin is no terminal, or if the line is empty.
fn ask() -> Option<String> {
    let before = tcgetattr(stdin()).ok()?;
    let mut hidden = before.clone();
    hidden.local_modes = (hidden.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(stdin(), OptionalActions::Now, &hidden).ok()?;
    let _ = write!(stderr(), "password: ");
    let line = stdin().lines().next();
    let _ = tcsetattr(stdin(), OptionalActions::Now, &before);
    line?.ok().filter(|line| !line.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_has_exactly_one_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("password");
        for (text, password) in [
            ("0123456789abcdef", Some("0123456789abcdef")),
            ("a b \n", Some("a b ")),
            ("a\r\n", Some("a")),
            ("a\nb\n", None),
            ("\n", None),
            ("", None),
        ] {
            fs::write(&path, text).unwrap();
            assert_eq!(read_file(&path).ok().as_deref(), password, "{text:?}");
        }
        assert!(read_file(Path::new("/no/such/file")).is_err());
    }

    #[test]
    fn a_generated_password_has_32_characters_that_need_no_quotes() {
        let (one, other) = (generate(), generate());
        assert_ne!(one, other);
        assert_eq!(one.len(), 32);
        assert!(one.bytes().all(|letter| letter.is_ascii_alphanumeric()));
    }
}
