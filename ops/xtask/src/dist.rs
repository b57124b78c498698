//! `cargo xtask dist` and `deploy-test`: the package, the tarball, the image and the chart, and their test on real machines.
//! The first three have the stripped program and the licences of everything that is linked. Writes only to the target folder.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use cargo_metadata::{MetadataCommand, Package};
use clap::Args;

use crate::book;
use crate::command::{self, cargo, is_on_path};
use crate::repo::Repo;

/// Beginnings of the names of files with the text of a licence.
const LICENCE_FILES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

/// Depth to which a crate is searched for them: C libraries that it includes have their own.
const LICENCE_DEPTH: usize = 2;

#[derive(Args)]
pub(crate) struct Options {
    /// Program to package, with `tenure-kubernetes` next to it. Default: a build of the profile `packaged`, with the commit in its version.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct TestOptions {
    #[command(flatten)]
    dist: Options,
    /// Scenarios of ops/deploy/test/scenarios.py. Default: all.
    #[arg(value_name = "SCENARIO")]
    scenarios: Vec<String>,
}

/// Makes the package, and installs it on machines.
pub(crate) fn test(repo: &Repo, options: &TestOptions) -> Result<()> {
    let mut test = Command::new(repo.root().join("ops/deploy/test/run.sh"));
    test.arg(run(repo, &options.dist)?).args(&options.scenarios);
    test.env("CARGO_TARGET_DIR", repo.target_folder()?);
    command::run(test)
}

/// Writes the files, and returns their folder.
pub(crate) fn run(repo: &Repo, options: &Options) -> Result<PathBuf> {
    let binary = options
        .binary
        .as_ref()
        .map_or_else(|| build(repo), |binary| Ok(binary.canonicalize()?))?;
    let (dist, stage) = (
        repo.target_folder()?.join("dist"),
        repo.target_folder()?.join("dist-stage"),
    );
    // The folders are arguments, so that they may have any name.
    let shell = |script: &str| {
        let mut shell = Command::new("bash");
        shell.args(["-euc", &format!("binary=$1 dist=$2 stage=$3; umask 022; {script}"), "-"]);
        shell.args([&binary, &dist, &stage]).current_dir(repo.root());
        command::output(shell).map(|output| output.trim().to_owned())
    };
    let version = shell(r#""$binary" --version | cut -d ' ' -f 2"#)?;
    shell(
        r#"rm -rf "$dist" "$stage"; mkdir -p "$dist" "$stage"/usr/{bin,share/doc/tenure,share/bash-completion/completions}
           strip -o "$stage/usr/bin/tenure" "$binary"
           "$binary" completion bash >"$stage/usr/share/bash-completion/completions/tenure"
           cp -r ops/deploy/lib "$stage/usr"
           install -Dt "$stage/usr/share/tenure/prometheus" -m 644 ops/observe/prometheus/{prometheus,alerts}.yml
           cp -r ops/observe/grafana "$stage/usr/share/tenure"
           cp LICENSE "$stage/usr/share/doc/tenure/copyright""#,
    )?;
    book::copy(repo, &stage.join("usr/share/doc/tenure"))?;
    fs::write(
        stage.join("usr/share/doc/tenure/third-party-licenses.txt"),
        licences(repo)?,
    )?;
    let name = format!("tenure-{version}-{}-linux", std::env::consts::ARCH);
    shell(&format!(
        r#"chmod -R u=rwX,go=rX "$stage"
           tar -C "$stage" --owner=0 --group=0 --sort=name --transform 's,^usr,{name},' -czf "$dist/{name}.tar.gz" usr"#
    ))?;
    let config = repo.read("ops/deploy/image.json")?.replace("@VERSION@", &version);
    // A tag can't have a plus. The notices of the libraries are those of Debian, if this is one.
    shell(&format!(
        r#"root=$stage/image; mkdir -p "$root"/{{usr/bin,usr/share/doc/tenure,etc/ssl/certs,etc/tenure/{{secrets,join}},var/lib/tenure{{,-snapshots}}}}
           cp "$stage/usr/bin/tenure" "$root/usr/bin"; strip -o "$root/usr/bin/tenure-kubernetes" "$(dirname "$binary")/tenure-kubernetes"
           cp -r ops/deploy/image/* "$root/etc"
           cp "$stage"/usr/share/doc/tenure/{{copyright,third-party-licenses.txt}} "$root/usr/share/doc/tenure"
           cp --parents /usr/share/doc/{{libc6,libstdc++6,ca-certificates}}/copyright "$root" || true
           cat /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt" || cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs"
           ops/deploy/image.sh "$dist/tenure-image-{version}.tar" '{config}' "$root" localhost/tenure:{{{tag},latest}}
           cp -rL ops/deploy/chart "$stage/tenure"; cp ops/deploy/compose.yaml "$dist"
           sed -i 's/^version: .*/version: {version}/; s/^appVersion: .*/appVersion: "{tag}"/' "$stage/tenure/Chart.yaml"
           tar -C "$stage" --owner=0 --group=0 --sort=name -czf "$dist/tenure-chart-{version}.tgz" tenure
           rm -r "$root" "$stage/tenure""#,
        tag = version.replace('+', "_"),
    ))?;
    if is_on_path("dpkg-deb") {
        let architecture = shell("dpkg --print-architecture")?;
        let glibc = shell(r#"objdump -T "$binary" | grep -oP 'GLIBC_\K[0-9.]+' | sort -V | tail -n 1"#)?;
        let control = repo
            .read("ops/deploy/debian/control")?
            .replace("@VERSION@", &version)
            .replace("@GLIBC@", &glibc);
        let control = control
            .replace("@ARCHITECTURE@", &architecture)
            .replace("@SIZE@", &shell(r#"du -sk "$stage" | cut -f 1"#)?);
        shell(r#"install -D -t "$stage/DEBIAN" ops/deploy/debian/*"#)?;
        fs::write(stage.join("DEBIAN/control"), control)?;
        shell(&format!(
            r#"cd "$stage"; find usr -type f | sort | xargs md5sum >DEBIAN/md5sums; chmod 644 DEBIAN/control
               dpkg-deb --root-owner-group -Zgzip --build . "$dist/tenure_{version}_{architecture}.deb""#
        ))?;
    } else {
        println!("skipped the package: there is no dpkg-deb");
    }
    println!(
        "{}",
        shell(r#"rm -r "$stage"; cd "$dist"; sha256sum compose.yaml tenure* >SHA256SUMS; du -h "$dist"/*"#)?
    );
    Ok(dist)
}

/// Builds the program. Its version has the number of commits, so that packages of later ones are newer.
fn build(repo: &Repo) -> Result<PathBuf> {
    let git = |arguments: &str| {
        let mut git = Command::new("git");
        git.args(arguments.split(' ')).current_dir(repo.root());
        command::output(git).map(|output| output.trim().to_owned())
    };
    let (count, commit) = (git("rev-list --count HEAD")?, git("rev-parse --short=8 HEAD")?);
    let dirty = if git("status --porcelain")?.is_empty() {
        ""
    } else {
        ".dirty"
    };
    let mut build = cargo(repo, "build --profile packaged --locked -p tenure -p tenure-kubernetes");
    build.env(
        "TENURE_VERSION",
        format!("{}+{count}.g{commit}{dirty}", env!("CARGO_PKG_VERSION")),
    );
    command::run(build)?;
    Ok(repo.target_folder()?.join("packaged/tenure"))
}

/// Returns the licences of all external crates in the program, and of the libraries of the console. A text that several have is there once.
fn licences(repo: &Repo) -> Result<String> {
    let linked = command::output(cargo(
        repo,
        "tree --locked -p tenure -p tenure-kubernetes --edges normal,no-proc-macro --prefix none --format {p}",
    ))?;
    let linked = BTreeSet::from_iter(linked.lines().map(|line| line.trim_end_matches(" (*)")));
    let packages = MetadataCommand::new().current_dir(repo.root()).exec()?.packages;
    let is_linked = |package: &&Package| {
        package.source.is_some() && linked.contains(format!("{} v{}", package.name, package.version).as_str())
    };
    let (mut list, mut texts) = (
        "Tenure and its controller for Kubernetes contain these crates from crates.io. Their licences follow the list.\n\n".to_owned(),
        Vec::new(),
    );
    for package in packages.iter().filter(is_linked) {
        let (name, licence) = (
            format!("{} {}", package.name, package.version),
            package.license.as_deref(),
        );
        writeln!(
            list,
            "{name}: {}",
            licence.with_context(|| format!("{name} names no licence"))?
        )?;
        for text in licence_texts(package.manifest_path.with_file_name("").as_ref(), LICENCE_DEPTH)? {
            match texts.iter_mut().find(|(known, _)| *known == text) {
                Some((_, names)) => *names = format!("{names}, {name}"),
                None => texts.push((text, name.clone())),
            }
        }
    }
    for text in licence_texts(&repo.root().join("controlplane/console/web/vendor"), 0)? {
        texts.push((text, "a library of the console: lit-html, Pico or uPlot".to_owned()));
    }
    Ok(texts.iter().fold(list, |all, (text, names)| {
        format!("{all}\n\n======== {names}\n\n{text}")
    }))
}

fn licence_texts(folder: &Path, depth: usize) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for path in fs::read_dir(folder)?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<BTreeSet<_>>>()?
    {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        if path.is_dir() && depth > 0 {
            texts.extend(licence_texts(&path, depth - 1)?);
        } else if path.is_file() && LICENCE_FILES.iter().any(|start| name.starts_with(start)) {
            texts.push(String::from_utf8_lossy(&fs::read(&path)?).into_owned());
        }
    }
    Ok(texts)
}
