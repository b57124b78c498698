//! `~/.config/tenure/context.toml`: default URL, token and CA of the control plane.
//! A file that other users can read is refused, because it contains a token.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use serde::Deserialize;
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::settings;

use super::arguments::Target;
use super::{ApiClient, Timeouts};
use crate::output::Output;

/// Keys of the file.
#[derive(Clone, PartialEq, Eq, Default, Deserialize)]
#[cfg_attr(test, derive(Debug))]
#[serde(deny_unknown_fields)]
pub(crate) struct ContextFile {
    /// URL of the control plane. Since 0.1.
    pub(crate) api: Option<String>,
    /// Token of an API key. It is sent only to the URL in `api`. Since 0.1.
    pub(crate) token: Option<String>,
    /// PEM file with the CA certificate of the control plane. Relative paths start at the folder of this file. Since 0.1.
    pub(crate) ca: Option<PathBuf>,
}

impl ContextFile {
    /// Creates a client with these settings alone, whatever the environment says.
    pub(crate) fn connect(&self) -> Result<ApiClient, Failure> {
        let target = Target {
            url: self.api.clone().unwrap_or_default(),
            token: self.token.clone().unwrap_or_default(),
            token_source: "the context file".to_owned(),
            ca: self.ca.clone().unwrap_or_default(),
        };
        ApiClient::new(&target, Timeouts::default(), Output::Table)
    }

    /// Writes the file of this user. `set_aside` is called before one with a token is replaced.
    pub(crate) fn save(&self, set_aside: impl FnOnce(&Path) -> Result<(), Failure>) -> Result<(), Failure> {
        let path = own_path().context("this user has no home folder").or_hint("set HOME")?;
        if read(&path)?.token.is_some() {
            set_aside(&path)?;
        }
        let ca = self.ca.as_ref().map(|ca| ca.display().to_string());
        let keys = [("api", &self.api), ("token", &self.token), ("ca", &ca)].into_iter();
        let lines = keys.filter_map(|(key, value)| Some(format!("{key} = {}\n", toml_edit::value(value.as_ref()?))));
        let written = path
            .parent()
            .map_or(Ok(()), make_folder)
            .and_then(|()| replace(&path, &String::from_iter(lines), PRIVATE));
        written.or_hint("check the home folder")
    }
}

/// Reads the file of this user, if there is a home folder.
pub(crate) fn own() -> Result<Option<ContextFile>, Failure> {
    own_path().as_deref().map(read).transpose()
}

/// Deletes the file of this user if its CA is in one of these folders. Returns whether it had a token.
pub(crate) fn forget(folders: &[&Path]) -> Result<bool, Failure> {
    let is_there = |known: &ContextFile| {
        known
            .ca
            .as_ref()
            .is_some_and(|ca| folders.iter().any(|folder| ca.starts_with(folder)))
    };
    let Some((known, path)) = own()?.filter(is_there).zip(own_path()) else {
        return Ok(false);
    };
    fs::remove_file(path)
        .map(|()| known.token.is_some())
        .or_hint("check the home folder")
}

fn own_path() -> Option<PathBuf> {
    path(&|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

/// Returns the path of the file, or `None` if the environment names no home folder.
pub(super) fn path(environment: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let given = environment("XDG_CONFIG_HOME").map(PathBuf::from);
    // The XDG specification says to ignore relative paths.
    let folder = given.filter(|folder| folder.is_absolute());
    let folder = folder.or_else(|| Some(Path::new(&environment("HOME")?).join(".config")))?;
    Some(folder.join("tenure/context.toml"))
}

/// Reads the file. Returns an empty context if it does not exist.
pub(super) fn read(path: &Path) -> Result<ContextFile, Failure> {
    let shown = path.display();
    let there = path.try_exists().with_context(|| format!("could not access {shown}"));
    if !there.or_hint("check the permissions of its folder")? {
        return Ok(ContextFile::default());
    }
    let found = fs::metadata(path).with_context(|| format!("could not access {shown}"));
    let mode = found.or_hint("check its permissions")?.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        let error = anyhow!("{shown} contains a token, but other users can access it (mode {mode:04o})");
        return Err(Failure::new(
            error,
            format!("chmod 600 {shown}; if others may have read it, replace the API key"),
        ));
    }
    let mut context: ContextFile = settings::read(path, "reference/cli.md in the book lists the keys of this file")?;
    if let (Some(ca), Some(folder)) = (&mut context.ca, path.parent()) {
        *ca = folder.join(&*ca);
    }
    Ok(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(text: &str, mode: u32) -> (tempfile::TempDir, PathBuf) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("context.toml");
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        (folder, path)
    }

    #[test]
    fn a_file_that_other_users_can_access_is_refused() {
        for mode in [0o644, 0o640, 0o604, 0o620] {
            let (_folder, path) = written("token = 'tnr_1'\n", mode);
            let message = read(&path).unwrap_err().to_string();
            assert!(message.contains(&format!("mode {mode:04o}")), "{message}");
            assert!(
                message.contains("hint: chmod 600 ") && !message.contains("tnr_1"),
                "{message}"
            );
        }
        let (folder, path) = written("api = 'https://a'\ntoken = 'tnr_1'\nca = 'ca.pem'\n", 0o600);
        let context = read(&path).unwrap();
        assert_eq!(context.token.as_deref(), Some("tnr_1"));
        assert_eq!(context.ca, Some(folder.path().join("ca.pem")));
    }

    #[test]
    fn a_missing_file_is_an_empty_context_and_an_unknown_key_is_an_error() {
        assert_eq!(read(Path::new("/no/such.toml")).unwrap(), ContextFile::default());
        let (_folder, path) = written("apu = 'https://a'\n", 0o600);
        let message = read(&path).unwrap_err().to_string();
        assert!(message.contains("unknown field `apu`"), "{message}");
    }

    #[test]
    fn the_path_follows_the_xdg_specification() {
        let none = |_: &str| None;
        assert_eq!(path(&none), None);
        let home = |name: &str| (name == "HOME").then(|| "/home/ann".to_owned());
        assert_eq!(
            path(&home),
            Some(PathBuf::from("/home/ann/.config/tenure/context.toml"))
        );
        let relative = |name: &str| Some(if name == "HOME" { "/home/ann" } else { "conf" }.to_owned());
        assert_eq!(
            path(&relative),
            Some(PathBuf::from("/home/ann/.config/tenure/context.toml"))
        );
        let given = |name: &str| (name == "XDG_CONFIG_HOME").then(|| "/etc/xdg".to_owned());
        assert_eq!(path(&given), Some(PathBuf::from("/etc/xdg/tenure/context.toml")));
    }
}
