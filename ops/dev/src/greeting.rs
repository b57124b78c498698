//! Text that `tenure dev` prints before `ready`: addresses, and commands to connect.
//! The redis-cli line works when it is pasted into a shell, whatever the folder is called. It passes the password in
//! the environment, because every user of the machine can see the arguments of a process.

use std::path::Path;

use tenure_cli::cluster::address::{host_and_port, with_password};
use tenure_cli::output::size;
use tenure_server::ShardLayout;
use tenure_types::NodeId;

use super::contract;
use super::folder::Folder;
use super::platform::Platform;
use super::saved_settings::SavedSettings;

/// Returns the whole text.
pub(super) fn text(folder: &Folder, saved: &SavedSettings, platform: &Platform) -> String {
    let shape = saved.shape;
    let retention = if folder.is_temporary() {
        "removed at the end"
    } else {
        "kept"
    };
    let mut text = format!(
        "{} log nodes, a control plane, {} data nodes and a snapshotter run in {} ({retention})\n",
        shape.log_nodes,
        shape.data_nodes,
        folder.path().display()
    );
    let ca = contract::authority(folder);
    for cluster in &platform.layout.clusters {
        let tls = if cluster.tls.is_some() { "TLS" } else { "no TLS" };
        let (name, mode) = (&cluster.name, cluster.spec.mode());
        let memory = size::text(cluster.spec.memory_bytes.saturating_mul(cluster.spec.shards.into()));
        text += &format!("\ncluster {name}: mode {mode}, memory {memory}, {tls}, user default\n");
        text += &format!("  {}\n", with_password(&platform.url, &saved.password));
        for shard in &cluster.shards {
            text += &shard_line(shard, platform.primaries.of(shard));
        }
        let ca = cluster.tls.as_ref().map(|_| ca.as_path());
        text += &format!("\n  {}\n", redis_cli(ca, &platform.url, &saved.password));
    }
    text += &format!(
        "\ncontrol plane, for other tenure commands:\n\n  export TENURE_API=https://{}\n  export TENURE_CA={}\n  export TENURE_TOKEN=$(cat {})\n",
        platform.control.api(),
        quoted(&ca.display().to_string()),
        quoted(&platform.control.token_file().display().to_string())
    );
    text += &format!("\nfor scripts: {}\n", contract::path(folder).display());
    text + &format!(
        "\nconsole, for your browser (signs in once; tenure console prints another link):\n\n  {}\n\n",
        platform.console
    )
}

fn shard_line(shard: &ShardLayout, primary: NodeId) -> String {
    let slots: Vec<_> = shard
        .slots
        .iter()
        .map(|range| format!("{}-{}", range.first, range.last))
        .collect();
    let mut line = format!("  shard {}, slots {}:", shard.name, slots.join(" "));
    for replica in &shard.replicas {
        let role = if replica.node == primary { "primary" } else { "replica" };
        line += &format!(" {role} {} on data-{},", replica.address, replica.node.get());
    }
    line.trim_end_matches(',').to_owned() + "\n"
}

fn redis_cli(ca: Option<&Path>, url: &str, password: &str) -> String {
    let (host, port) = host_and_port(url).unwrap_or_default();
    let tls = ca.map(|ca| format!(" --tls --cacert {}", quoted(&ca.display().to_string())));
    format!(
        "REDISCLI_AUTH={} redis-cli -c{} -h {host} -p {port} --user default",
        quoted(password),
        tls.unwrap_or_default(),
    )
}

/// Quotes a word for a shell if it needs quotes.
fn quoted(word: &str) -> String {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-+,:@%".contains(letter);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_redis_cli_line_has_address_ca_and_password() {
        assert_eq!(
            redis_cli(Some(Path::new("/tmp/a/ca.pem")), "rediss://localhost:7472/0", "0f"),
            "REDISCLI_AUTH=0f redis-cli -c --tls --cacert /tmp/a/ca.pem -h localhost -p 7472 --user default"
        );
        assert_eq!(
            redis_cli(None, "redis://localhost:7472/0", "0f"),
            "REDISCLI_AUTH=0f redis-cli -c -h localhost -p 7472 --user default"
        );
    }

    #[test]
    fn a_shell_reads_a_quoted_word_unchanged() {
        for word in ["/tmp/my folder", "it's", "$HOME", "", "a;b", "*"] {
            let script = format!("printf %s {}", quoted(word));
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, word.as_bytes(), "{script}");
        }
    }
}
