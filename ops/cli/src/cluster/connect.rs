//! `tenure cluster connect`: starts redis-cli or valkey-cli for a cluster, or else the built-in client.
//! The password is passed in the client's environment and never in its `argv`. The client replaces this process, so
//! signals and the exit code are its own.

mod replies;
mod session;
mod state;

use std::env;
use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_admin::{Cluster, calls};
use tenure_program::failure::{Failure, OrHint};

use super::connection::{Login, LoginArguments, address, resolvable};
use crate::api_client::{ApiArguments, TenantArgument};

/// Client programs, in order of preference.
const CLIENTS: [&str; 2] = ["redis-cli", "valkey-cli"];
/// Environment variables that are not passed to the client.
const REMOVED_VARIABLES: [&str; 2] = ["TENURE_TOKEN", "TENURE_PASSWORD"];

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    login: LoginArguments,
    /// Use the built-in client even if redis-cli is installed. It has these options of redis-cli: -n, -e, -x, --raw, --no-raw.
    #[arg(long)]
    built_in: bool,
    /// Connect to the URL for reading from replicas.
    #[arg(long)]
    reader: bool,
    /// Arguments for the client, such as a command to run: -- GET key
    #[arg(last = true, value_name = "ARGUMENTS")]
    arguments: Vec<OsString>,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let mut cluster = client.send(calls::get_cluster(&tenant, &arguments.name))?;
    if arguments.reader {
        super::address::use_reader(&mut cluster)?;
    }
    let password = arguments.login.password()?;
    let Some(program) = find(&env::var_os("PATH").unwrap_or_default()).filter(|_| !arguments.built_in) else {
        let login = Login::new(&cluster, &arguments.login, password)?;
        return session::run(login, &cluster.name, &arguments.arguments);
    };
    let ca = match &cluster.ca_pem {
        Some(pem) if cluster.spec.tls => Some(write_ca(&cache_folder()?, &cluster, pem)?),
        Some(_) | None => None,
    };
    let mut command = Command::new(&program);
    command
        .args(client_arguments(&cluster, &arguments.login.user, ca.as_deref())?)
        .env_remove("REDISCLI_AUTH")
        .envs(password.map(|password| ("REDISCLI_AUTH", password)));
    if let Some((certificate, key)) = arguments.login.certificate() {
        command.arg("--cert").arg(certificate).arg("--key").arg(key);
    }
    command.args(&arguments.arguments);
    for name in REMOVED_VARIABLES {
        command.env_remove(name);
    }
    // Returns only if the program could not be started.
    let error = command.exec();
    Err(Failure::new(
        anyhow!("could not run {}: {error}", program.display()),
        "check that this user may run it",
    ))
}

/// Returns the options for the cluster's URL. The URL itself would not do: redis-cli 7.0 cannot read IPv6 addresses in it.
fn client_arguments(cluster: &Cluster, user: &str, ca: Option<&Path>) -> Result<Vec<OsString>, Failure> {
    let (host, port) = address(cluster)?;
    let mut all: Vec<OsString> = ["-c", "-h", resolvable(host), "-p", port, "--user", user]
        .map(OsString::from)
        .to_vec();
    if let Some(ca) = ca {
        all.extend(["--tls", "--cacert"].map(OsString::from));
        all.push(ca.into());
    }
    if cluster.url == cluster.sni_url {
        all.extend(["--sni", host].map(OsString::from));
    }
    Ok(all)
}

/// Finds a client program in a `PATH`.
fn find(path: &std::ffi::OsStr) -> Option<PathBuf> {
    let runs = |file: &PathBuf| {
        let found = fs::metadata(file);
        found.is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
    };
    let in_path = |name: &&str| env::split_paths(path).map(|folder| folder.join(name)).find(runs);
    CLIENTS.iter().find_map(in_path)
}

/// Returns the cache folder of this user.
fn cache_folder() -> Result<PathBuf, Failure> {
    let absolute = |name: &str| {
        env::var_os(name)
            .map(PathBuf::from)
            .filter(|folder| folder.is_absolute())
    };
    let folder = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")));
    let folder = folder.context("found no cache folder for the cluster's CA certificate");
    Ok(folder.or_hint("set HOME or XDG_CACHE_HOME")?.join("tenure"))
}

/// Writes the cluster's CA certificate to a file for the client. The client outlives this program, so the file is not removed.
fn write_ca(folder: &Path, cluster: &Cluster, pem: &str) -> Result<PathBuf, Failure> {
    // The id comes from the server. With a slash in it, the path would be in another folder.
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-');
    let name: String = cluster.id.chars().filter(|letter| is_plain(*letter)).collect();
    let path = folder.join(format!("{name}.pem"));
    let write = || {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        // Replaced atomically, because another connect may be reading the file.
        let mut file = tempfile::NamedTempFile::new_in(folder)?;
        file.write_all(pem.as_bytes())?;
        file.persist(&path)?;
        Ok::<_, std::io::Error>(())
    };
    let written = write().with_context(|| format!("could not write {}", path.display()));
    written.or_hint("check the disk and the permissions of the folder; XDG_CACHE_HOME selects another one")?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;

    use super::super::details::samples;
    use super::*;

    #[test]
    fn the_client_gets_the_address_and_the_ca() {
        let words = |url: &str, sni_url: Option<&str>, ca: Option<&str>| {
            let cluster = Cluster {
                url: Some(url.to_owned()),
                sni_url: sni_url.map(str::to_owned),
                ..samples::cluster()
            };
            let words = client_arguments(&cluster, "default", ca.map(Path::new)).unwrap();
            words.join(OsStr::new(" ")).into_string().unwrap()
        };
        let (own, shared) = (
            "rediss://redis.example.com:20000/0",
            "rediss://shop.demo.redis.example.com:6379/0",
        );
        let expected = "-c -h redis.example.com -p 20000 --user default --tls --cacert /a/clu_1.pem";
        assert_eq!(words(own, Some(shared), Some("/a/clu_1.pem")), expected);
        assert_eq!(
            words("redis://[::1]:20000/0", None, None),
            "-c -h ::1 -p 20000 --user default"
        );
        let host = "shop.demo.redis.example.com";
        assert_eq!(
            words(shared, Some(shared), None),
            format!("-c -h {host} -p 6379 --user default --sni {host}")
        );
        let nowhere = Cluster {
            url: None,
            ..samples::cluster()
        };
        assert!(client_arguments(&nowhere, "default", None).is_err());
    }

    #[test]
    fn the_client_is_executable_and_redis_cli_is_preferred() {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let path = env::join_paths([one.path(), other.path()]).unwrap();
        assert_eq!(find(&path), None);
        let program = |folder: &Path, name: &str, mode| {
            let file = folder.join(name);
            fs::write(&file, "").unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
            file
        };
        program(one.path(), "redis-cli", 0o644);
        let valkey = program(one.path(), "valkey-cli", 0o755);
        assert_eq!(find(&path), Some(valkey));
        let redis = program(other.path(), "redis-cli", 0o755);
        assert_eq!(find(&path), Some(redis));
    }

    #[test]
    fn the_ca_is_stored_in_a_private_folder() {
        let folder = tempfile::tempdir().unwrap();
        let cache = folder.path().join("cache/tenure");
        let mut cluster = samples::cluster();
        for pem in ["first", "second"] {
            let path = write_ca(&cache, &cluster, pem).unwrap();
            assert_eq!(path, cache.join("clu_1.pem"));
            assert_eq!(fs::read_to_string(&path).unwrap(), pem);
        }
        assert_eq!(fs::metadata(&cache).unwrap().permissions().mode() & 0o777, 0o700);
        cluster.id = "../../etc/passwd".to_owned();
        let path = write_ca(&cache, &cluster, "x").unwrap();
        assert_eq!(path, cache.join("etcpasswd.pem"));
    }
}
