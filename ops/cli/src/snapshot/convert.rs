//! `tenure snapshot convert`: rewrites an RDB file for Redis or for Valkey. Needs no platform, and about as much memory as the data.
//! The new file appears completely or not at all, and never replaces an existing one.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, ValueEnum};
use tempfile::NamedTempFile;
use tenure_engine::rdb::{self, Dialect, Target, Written};
use tenure_engine::{Image, ImageOptions};
use tenure_program::failure::{Failure, OrHint};

use crate::output::{say, size};

#[derive(Args)]
pub struct Arguments {
    /// RDB file of Tenure, Redis or Valkey. It may be compressed by gzip, Zstandard or LZ4.
    #[arg(value_name = "FROM")]
    from: PathBuf,
    /// New file.
    #[arg(value_name = "TO")]
    to: PathBuf,
    /// Server that will load the new file.
    #[arg(long = "for", value_enum)]
    server: Server,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Server {
    /// Redis 8.8 or newer.
    Redis,
    /// Redis 8.6 or older. Hashes whose fields expire need 7.4.
    #[value(name = "redis-8.6")]
    OlderRedis,
    /// Valkey 9.1 or newer.
    Valkey,
    /// Valkey 9.0 or older. Hashes whose fields expire need 9.0.
    #[value(name = "valkey-9.0")]
    OlderValkey,
}

pub(crate) fn run(Arguments { from, to, server }: &Arguments) -> Result<(), Failure> {
    let target = Target {
        dialect: match server {
            Server::Redis | Server::OlderRedis => Dialect::Redis,
            Server::Valkey | Server::OlderValkey => Dialect::Valkey,
        },
        has_short_lengths: matches!(server, Server::Redis | Server::Valkey),
    };
    let image = read(from)
        .with_context(|| format!("cannot convert {}", from.display()))
        .or_hint("check the path, and that the file has only types that Tenure supports")?;
    let written = write(&image, target, to)
        .with_context(|| format!("cannot write {}", to.display()))
        .or_hint("name a file that does not exist yet, in a folder with enough space")?;
    say(&format!(
        "wrote {}: {} keys, {}",
        to.display(),
        written.keys,
        size::text(written.bytes)
    ));
    Ok(())
}

fn read(path: &Path) -> anyhow::Result<Image> {
    let mut image = Image::new(ImageOptions::unlimited(rand::random(), 0));
    let file = tenure_snapshots::decompressed(File::open(path)?)?;
    rdb::read(file, &mut image, |_, _| true)?;
    Ok(image)
}

fn write(image: &Image, target: Target, path: &Path) -> anyhow::Result<Written> {
    let mut file = NamedTempFile::new_in(path.parent().context("it is not the name of a file")?)?;
    let written = rdb::write_for(target, image, &[("tenure-ver", env!("CARGO_PKG_VERSION"))], &mut file)?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path).map_err(|refused| refused.error)?;
    Ok(written)
}
