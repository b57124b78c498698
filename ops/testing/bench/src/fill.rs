//! Fills a server with keys, using `redis-cli --pipe`.
//! Succeeds only if every request was answered without an error.

use std::io::{BufWriter, Write};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};

use crate::channel::Endpoint;

/// Sends `requests`. Each is a list of words.
pub(crate) fn fill(endpoint: &Endpoint, requests: impl Iterator<Item = Vec<Vec<u8>>>) -> Result<()> {
    let mut command = endpoint.command("redis-cli");
    command.args(["--no-auth-warning", "--pipe"]);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .spawn()
        .context("could not start redis-cli\nhint: apt install redis-tools")?;
    let stdin = child.stdin.take().context("redis-cli has no input")?;
    let mut sent: u64 = 0;
    let mut writer = BufWriter::with_capacity(64 << 10, stdin);
    for request in requests {
        write_request(&mut writer, &request).context("redis-cli stopped reading")?;
        sent += 1;
    }
    writer.flush().context("redis-cli stopped reading")?;
    drop(writer);
    let output = child.wait_with_output()?;
    let reply = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success() && reply.contains(&format!("errors: 0, replies: {sent}")),
        "could not fill the server: {reply}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Returns SET requests for the keys that `redis-benchmark -r` uses.
pub(crate) fn benchmark_keys(keys: u32, value_bytes: usize) -> impl Iterator<Item = Vec<Vec<u8>>> {
    (0..keys).map(move |key| {
        vec![
            b"SET".to_vec(),
            format!("key:{key:012}").into_bytes(),
            vec![b'x'; value_bytes],
        ]
    })
}

fn write_request(to: &mut impl Write, words: &[Vec<u8>]) -> std::io::Result<()> {
    write!(to, "*{}\r\n", words.len())?;
    for word in words {
        write!(to, "${}\r\n", word.len())?;
        to.write_all(word)?;
        to.write_all(b"\r\n")?;
    }
    Ok(())
}
