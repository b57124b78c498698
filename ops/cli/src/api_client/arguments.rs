//! Settings for calls to the control plane. Flags override the environment, which overrides the context file.
//! No flag takes a token, because every user of the machine can read command lines. The token and CA of the context
//! file are used only for the URL in that file. Only HTTPS is supported.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_program::failure::{Failure, OrHint};
use ureq::http::Uri;

use super::context_file::{self, ContextFile};
use super::{ApiClient, Timeouts};
use crate::output::Output;

/// Flags of every command that calls the control plane.
#[derive(Args)]
pub struct ApiArguments {
    /// URL of the control plane, such as https://127.0.0.1:7400, or several with commas. Default TENURE_API, then `api` of the
    /// context file.
    #[arg(long, value_name = "URL", help_heading = "Control plane")]
    api: Option<String>,
    /// File that contains the token of an API key. Default: the token in TENURE_TOKEN, then TENURE_TOKEN_FILE, then `token` of the context file.
    #[arg(long, value_name = "FILE", help_heading = "Control plane")]
    token_file: Option<PathBuf>,
    /// PEM file with the CA certificate of the control plane. Default TENURE_CA, then `ca` of the context file.
    #[arg(long, value_name = "FILE", help_heading = "Control plane")]
    ca: Option<PathBuf>,
    /// Output format: a table for people, or one JSON document. With json, errors of the control plane are printed to stderr as JSON, too.
    #[arg(
        short,
        long,
        value_name = "FORMAT",
        default_value = "table",
        help_heading = "Control plane"
    )]
    output: Output,
}

/// Address of a control plane, and the credentials for it.
#[cfg_attr(test, derive(Debug))]
pub(super) struct Target {
    /// Scheme, host and port, without a trailing slash. Commas separate those of several control planes.
    pub(super) url: String,
    pub(super) token: String,
    /// Source of the token, for error messages.
    pub(super) token_source: String,
    pub(super) ca: PathBuf,
}

impl ApiArguments {
    /// Returns the output format.
    pub(crate) fn output(&self) -> Output {
        self.output
    }

    /// Creates a client. Sends nothing yet.
    pub(crate) fn connect(&self) -> Result<ApiClient, Failure> {
        let environment = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        let target = self.target(&environment)?;
        ApiClient::new(&target, Timeouts::default(), self.output)
    }

    fn target(&self, environment: &dyn Fn(&str) -> Option<String>) -> Result<Target, Failure> {
        let context = match context_file::path(environment) {
            Some(path) => context_file::read(&path)?,
            None => ContextFile::default(),
        };
        let context_api = context.api.as_deref().map(checked_urls).transpose()?;
        let named = self.api.clone().or_else(|| environment("TENURE_API"));
        let named = named.as_deref().map(checked_urls).transpose()?;
        let url = named.or_else(|| context_api.clone()).ok_or_else(|| {
            missing(
                "no control plane given",
                "--api URL, TENURE_API, or api in the context file",
            )
        })?;
        // A server that receives a token can use it, so the token of the context file is sent only to the URL in that file.
        let context = if context_api.as_ref() == Some(&url) {
            context
        } else {
            ContextFile::default()
        };
        let (token, token_source) = self.token(environment, context.token)?;
        let ca = self.ca.clone().or_else(|| environment("TENURE_CA").map(PathBuf::from));
        let ca = ca.or(context.ca).ok_or_else(|| {
            let what = format!("no CA certificate given for {url}");
            missing(&what, "--ca FILE, TENURE_CA, or ca in the context file")
        })?;
        Ok(Target {
            url,
            token,
            token_source,
            ca,
        })
    }

    fn token(
        &self,
        environment: &dyn Fn(&str) -> Option<String>,
        of_context: Option<String>,
    ) -> Result<(String, String), Failure> {
        let in_file = |path: &Path, source: &str| {
            let text = fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
            let text = text.or_hint(format!("{source} needs a file with one line: the token of an API key"))?;
            Ok((text.trim().to_owned(), path.display().to_string()))
        };
        if let Some(path) = &self.token_file {
            return in_file(path, "--token-file");
        }
        if let Some(token) = environment("TENURE_TOKEN") {
            return Ok((token.trim().to_owned(), "TENURE_TOKEN".to_owned()));
        }
        if let Some(path) = environment("TENURE_TOKEN_FILE") {
            return in_file(path.as_ref(), "TENURE_TOKEN_FILE");
        }
        let of_context = of_context.map(|token| (token, "the context file".to_owned()));
        of_context.ok_or_else(|| {
            missing(
                "no API token given",
                "--token-file FILE, TENURE_TOKEN, or token in the context file (used only for the URL in that file)",
            )
        })
    }
}

fn missing(what: &str, ways: &str) -> Failure {
    Failure::usage(
        anyhow!("{what}"),
        format!("use {ways}; root has them where `tenure init` has run, and `tenure dev` writes them to dev.json"),
    )
}

/// Checks and normalizes URLs that commas separate.
fn checked_urls(text: &str) -> Result<String, Failure> {
    let urls = text.split(',').map(str::trim).map(checked_url);
    Ok(urls.collect::<Result<Vec<_>, _>>()?.join(","))
}

/// Checks that the text is an HTTPS URL with only host and port, and normalizes it.
fn checked_url(text: &str) -> Result<String, Failure> {
    let wrong = |why: &str| {
        let error = anyhow!("{text:?} is not a valid control plane URL: {why}");
        Failure::usage(error, "expected https://HOST:PORT, such as https://127.0.0.1:7400")
    };
    let url: Uri = text
        .trim_end_matches('/')
        .parse()
        .map_err(|_| wrong("it cannot be parsed"))?;
    match url.scheme_str() {
        Some("https") => {}
        Some("http") => return Err(wrong("plain HTTP would expose the token, even on loopback")),
        Some(_) | None => return Err(wrong("it does not start with https://")),
    }
    let authority = url.authority().ok_or_else(|| wrong("it has no host"))?;
    if authority.as_str().contains('@') {
        return Err(wrong("it contains a user name"));
    }
    if !matches!(url.path(), "" | "/") || url.query().is_some() {
        return Err(wrong("it has a path or a query"));
    }
    Ok(format!("https://{authority}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::os::unix::fs::OpenOptionsExt;

    use super::*;

    struct World {
        folder: tempfile::TempDir,
        variables: BTreeMap<&'static str, String>,
    }

    impl World {
        fn new(context: &str) -> Self {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("tenure");
            fs::create_dir(&path).unwrap();
            let mut options = fs::OpenOptions::new();
            let file = options.write(true).create_new(true).mode(0o600);
            std::io::Write::write_all(&mut file.open(path.join("context.toml")).unwrap(), context.as_bytes()).unwrap();
            let home = folder.path().display().to_string();
            Self {
                folder,
                variables: BTreeMap::from([("XDG_CONFIG_HOME", home)]),
            }
        }

        fn with(mut self, name: &'static str, value: &str) -> Self {
            self.variables.insert(name, value.to_owned());
            self
        }

        fn target(&self, api: Option<&str>, token: Option<&str>, ca: Option<&str>) -> Result<Target, Failure> {
            let token_file = token.map(|token| {
                let path = self.folder.path().join("token");
                fs::write(&path, format!("{token}\n")).unwrap();
                path
            });
            let arguments = ApiArguments {
                api: api.map(str::to_owned),
                token_file,
                ca: ca.map(PathBuf::from),
                output: Output::Table,
            };
            arguments.target(&|name| self.variables.get(name).cloned())
        }
    }

    const CONTEXT: &str = "api = 'https://context:1'\ntoken = 'of-context'\nca = '/context.pem'\n";

    #[test]
    fn flags_override_the_environment_and_it_overrides_the_context_file() {
        let world = World::new(CONTEXT);
        let target = world.target(None, None, None).unwrap();
        assert_eq!((&*target.url, &*target.token), ("https://context:1", "of-context"));
        assert_eq!(target.ca, Path::new("/context.pem"));

        let world = world
            .with("TENURE_API", "https://environment:1/")
            .with("TENURE_TOKEN", "of-environment")
            .with("TENURE_CA", "/environment.pem");
        let target = world.target(None, None, None).unwrap();
        assert_eq!(
            (&*target.url, &*target.token),
            ("https://environment:1", "of-environment")
        );
        assert_eq!(target.ca, Path::new("/environment.pem"));

        let flags = (Some("https://flag:1"), Some("of-flag"), Some("/flag.pem"));
        let target = world.target(flags.0, flags.1, flags.2).unwrap();
        assert_eq!((&*target.url, &*target.token), ("https://flag:1", "of-flag"));
        assert_eq!(target.ca, Path::new("/flag.pem"));
    }

    #[test]
    fn the_context_token_is_sent_only_to_its_own_server() {
        let world = World::new(CONTEXT);
        let message = world.target(Some("https://other:1"), None, Some("/a")).unwrap_err();
        assert!(message.to_string().contains("no API token given"), "{message}");
        let message = world.target(Some("https://other:1"), Some("t"), None).unwrap_err();
        assert!(
            message
                .to_string()
                .contains("no CA certificate given for https://other:1"),
            "{message}"
        );
        let target = world.target(Some("https://context:1/"), None, None).unwrap();
        assert_eq!(target.token, "of-context");
    }

    #[test]
    fn missing_settings_are_exit_code_2_with_a_hint() {
        let nothing = World::new("");
        for (failure, way) in [
            (nothing.target(None, Some("t"), Some("/a")).unwrap_err(), "TENURE_API"),
            (
                nothing.target(Some("https://a"), None, Some("/a")).unwrap_err(),
                "TENURE_TOKEN",
            ),
            (
                nothing.target(Some("https://a"), Some("t"), None).unwrap_err(),
                "TENURE_CA",
            ),
        ] {
            assert_eq!(failure.exit(), tenure_program::failure::Exit::Usage);
            assert!(failure.to_string().contains(way), "{failure}");
        }
    }

    #[test]
    fn only_https_urls_are_accepted() {
        for (url, expected) in [
            ("https://127.0.0.1:7400", Some("https://127.0.0.1:7400")),
            ("https://[::1]:7400/", Some("https://[::1]:7400")),
            ("https://control.example", Some("https://control.example")),
            ("http://127.0.0.1:7400", None),
            ("http://localhost", None),
            ("127.0.0.1:7400", None),
            ("ftp://a", None),
            ("https://", None),
            ("https://ann:secret@a", None),
            ("https://a/v1", None),
            ("https://a?b=c", None),
            ("https://a b", None),
            ("", None),
        ] {
            let checked = checked_url(url);
            assert_eq!(checked.ok().as_deref(), expected, "{url}");
        }
    }
}
