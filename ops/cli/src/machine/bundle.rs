//! `tenure support-bundle`: one file with what a helper needs to know about this machine and its platform.
//! Guarantees that it has no key, token, password or data of a cluster. Two rules see to that: only the sources that are listed here are
//! read, and none of them holds a secret by design; and each text passes [`redact`], for what a person or an error has put there.
//! A source that fails is in the bundle with its error.

use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;
use tenure_admin::calls;
use tenure_program::failure::{Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::timestamp;
use tenure_program::version::VERSION;
use tenure_types::{Clock, NodeRole};
use tenure_wiring::platform_settings::PlatformSettings;
use tenure_wiring::process::hostname;
use tenure_wiring::snapshot_store::Location;

use super::setup::credentials;
use super::system::{Role, output};
use super::{doctor, floating};
use crate::api_client::{ApiArguments, ApiClient};
use crate::output::{json, print_verbatim, say};

/// Maximum number of events and of operations.
const RECORDS_MAX: usize = 2000;

/// Maximum size of the metrics of a process.
const METRICS_BYTES_MAX: u64 = 64 << 20;

/// Beginnings of tokens and keys.
const SECRET_STARTS: [&str; 4] = ["tnr_", "tnj_", "tnm_", "tenure-recovery-"];

/// Words in the name of a setting whose value is secret, unless it names a file.
const SECRET_NAMES: [&str; 3] = ["password", "secret", "token"];

const REDACTED: &str = "[redacted]";

/// Commands whose output describes the machine.
const COMMANDS: [(&str, &str); 9] = [
    ("system/kernel", "uname -a"),
    ("system/memory", "cat /proc/meminfo /proc/loadavg /etc/os-release"),
    ("system/disks", "df -hT"),
    ("system/clock", "timedatectl show"),
    ("system/network", "ip address"),
    ("system/ports", "ss -ltn"),
    ("system/units", "systemctl list-units --all --no-pager tenure*"),
    ("system/files", "ls -lR /etc/tenure /var/lib/tenure"),
    (
        "logs/kernel",
        "journalctl --dmesg --priority=warning --lines=500 --no-pager",
    ),
];

#[derive(Args)]
pub struct Arguments {
    /// File to write. Default: tenure-support-MACHINE-TIME.tar.gz in the current folder.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    api: ApiArguments,
}

/// Name of a file in the bundle, and its text or the reason why it has none.
type Entry = (String, Result<String, String>);

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let now = MachineClock.wall();
    let name = format!(
        "tenure-support-{}-{}",
        hostname(),
        timestamp::text(now).replace([':', '-'], "")
    );
    let path = arguments.out.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let mut entries = vec![("doctor".to_owned(), Ok(doctor::text(&doctor::examine(&arguments.api)?)))];
    entries.push(("version".to_owned(), Ok(format!("{VERSION}\n"))));
    entries.extend(of_machine());
    match arguments.api.connect() {
        Ok(client) => entries.extend(of_platform(&client)),
        Err(failure) => entries.push(("platform/all".to_owned(), Err(failure.message()))),
    }
    let known = known_secrets();
    let write = |file: File| {
        let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        for (file, text) in &entries {
            let (file, text) = text
                .as_ref()
                .map_or_else(|error| (format!("{file}.error"), error), |text| (file.clone(), text));
            let (text, mut header) = (redact(text, &known), tar::Header::new_gnu());
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(now.as_unix_millis() / 1000);
            archive.append_data(&mut header, format!("{name}/{file}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()?.sync_all()
    };
    let written = File::create_new(&path)
        .and_then(write)
        .with_context(|| format!("could not write {}", path.display()));
    written.or_hint("name another file with --out")?;
    say("It has no keys, tokens, passwords or data. It has addresses, and the names of tenants and clusters.");
    print_verbatim(&format!("{}\n", path.display()))
}

fn of_machine() -> Vec<Entry> {
    let run = |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        output(words[0], &words[1..]).map_err(|error| format!("{error:#}"))
    };
    let mut entries = Vec::from_iter(COMMANDS.map(|(name, line)| (name.to_owned(), run(line))));
    let roles = Role::ALL.into_iter().map(|role| (role.config(), role.unit()));
    for (config, unit) in roles
        .chain([(floating::CONFIG.into(), floating::unit())])
        .filter(|(config, _)| config.exists())
    {
        let file = config.file_name().unwrap_or_default().display();
        entries.push((
            format!("config/{file}"),
            fs::read_to_string(&config).map_err(|error| error.to_string()),
        ));
        let journal = format!(
            "journalctl --unit={} --lines=20000 --output=short-iso-precise --no-pager",
            unit.0
        );
        entries.push((format!("logs/{}", unit.0), run(&journal)));
    }
    entries
}

fn of_platform(client: &ApiClient) -> Vec<Entry> {
    fn entry(name: &str, answer: Result<impl Serialize, Failure>) -> Entry {
        (
            format!("platform/{name}.json"),
            answer
                .and_then(|answer| json(&answer))
                .map_err(|failure| failure.message()),
        )
    }
    let mut entries = vec![entry("status", client.send(calls::status(None)))];
    if entries[0].1.is_err() {
        return entries;
    }
    let tenants = client
        .all(usize::MAX, calls::list_tenants)
        .map(|list| list.items)
        .unwrap_or_default();
    let clusters = tenants.iter().map(|tenant| {
        Ok(client
            .all(usize::MAX, |page| calls::list_clusters(&tenant.name, None, page))?
            .items)
    });
    entries.extend([
        entry("processes", client.all(usize::MAX, calls::list_processes)),
        entry("nodes", client.all(usize::MAX, calls::list_nodes)),
        entry("log-groups", client.send(calls::log_groups())),
        entry("leases", client.all(usize::MAX, calls::list_leases)),
        entry("certificates", client.all(usize::MAX, calls::list_certificates)),
        entry(
            "clusters",
            clusters.collect::<Result<Vec<_>, _>>().map(|all| all.concat()),
        ),
        entry(
            "operations",
            client.all(RECORDS_MAX, |page| calls::list_operations(None, page)),
        ),
        entry(
            "events",
            client.all(RECORDS_MAX, |page| calls::list_events(None, None, page)),
        ),
    ]);
    for target in client.send(calls::scrape_targets()).unwrap_or_default() {
        let (Some(name), Some(address)) = (target.labels.get("instance"), target.targets.first()) else {
            continue;
        };
        let response = client
            .metrics_ports()
            .get(address, target.token(), std::time::Duration::from_secs(5));
        let text = response.and_then(|response| {
            response
                .into_body()
                .with_config()
                .limit(METRICS_BYTES_MAX)
                .read_to_string()
        });
        entries.push((
            format!("metrics/{}", name.replace(['/', '.'], "_")),
            text.map_err(|error| error.to_string()),
        ));
    }
    entries
}

/// Returns the secrets of this machine that can't be told by their form.
fn known_secrets() -> Vec<String> {
    let settings = credentials(NodeRole::Data).map(|(_, own)| PlatformSettings::of(&own));
    match settings.ok().and_then(|settings| settings.snapshots) {
        Some(Location::Bucket(bucket)) => vec![bucket.access_key, bucket.secret_key],
        Some(Location::Folder(_)) | None => Vec::new(),
    }
}

/// Replaces known secrets, tokens, private keys, passwords in URLs, and the values of secret settings.
fn redact(text: &str, known: &[String]) -> String {
    let known = known.iter().filter(|secret| !secret.is_empty());
    let mut text = known.fold(text.to_owned(), |text, secret| text.replace(secret, REDACTED));
    text = cut_after(&text, "PRIVATE KEY-----", |rest| {
        rest.find("-----END").filter(|end| !rest[..*end].contains("-----BEGIN"))
    });
    text = cut_after(&text, "://", |rest| {
        rest.split(|letter: char| letter.is_whitespace() || letter == '"')
            .next()?
            .rfind('@')
    });
    let word_end = |rest: &str| {
        Some(
            rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !"_-".contains(letter))
                .unwrap_or(rest.len()),
        )
    };
    text = SECRET_STARTS
        .iter()
        .fold(text, |text, start| cut_after(&text, start, word_end));
    let value_end = |rest: &str| {
        let is_setting = rest
            .trim_start_matches(|letter: char| letter.is_ascii_lowercase() || letter == '_')
            .trim_start()
            .starts_with('=');
        let is_secret = is_setting && !rest.starts_with("_file");
        is_secret.then(|| rest.find('\n').unwrap_or(rest.len()))
    };
    text = SECRET_NAMES
        .iter()
        .fold(text, |text, name| cut_after(&text, name, value_end));
    // keepalived has no equals sign.
    cut_after(&text, "auth_pass", |rest| Some(rest.find('\n').unwrap_or(rest.len())))
}

/// Replaces text behind each occurrence of `start`. `length` gets all that follows, and returns how many of its bytes are secret.
fn cut_after(mut text: &str, start: &str, length: impl Fn(&str) -> Option<usize>) -> String {
    let mut kept = String::new();
    while let Some(at) = text.find(start) {
        let (before, rest) = text.split_at(at + start.len());
        let secret = length(rest).unwrap_or(0);
        kept.extend([before, if secret > 0 { REDACTED } else { "" }]);
        text = &rest[secret..];
    }
    kept + text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_kind_of_secret_passes() {
        for text in [
            "database = \"postgres://tenure:HUSH@db/tenure\"",
            "database = \"postgres://tenure:a@HUSH@db/tenure\"",
            "database = \"postgres://db/tenure?password=HUSH\"",
            "# secret_access_key = 'HUSH'",
            "Bearer tnr_0_HUSH, and tnj_HUSH_HUSH",
            "tenure-recovery-HUSH",
            "    auth_pass HUSH",
            "-----BEGIN PRIVATE KEY-----\nHUSH\n-----END PRIVATE KEY-----",
            "signature for KNOWN-HUSH is wrong",
        ] {
            let redacted = redact(text, &["KNOWN-HUSH".to_owned()]);
            assert!(!redacted.contains("HUSH") && redacted.contains(REDACTED), "{redacted}");
        }
        let harmless = "token_file = \"join.token\"\nhttps://s3.example/a by a@b: the token has expired\n";
        assert_eq!(redact(harmless, &[String::new()]), harmless);
    }
}
