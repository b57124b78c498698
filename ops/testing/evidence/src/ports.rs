//! Clients that are connected to each replica, and write and read every few milliseconds whatever its role. They show
//! the behaviour of the servers, without the pauses of client libraries.

use std::io;
use std::time::Duration;

use anyhow::Result;
use tenure_probe::{Connection, Dial, Moment};
use tenure_resp::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster_access::{CONNECT_TIMEOUT, ClusterAccess};
use crate::ledger::WriterHandle;

/// Pause between two requests or connection attempts.
const INTERVAL: Duration = Duration::from_millis(3);

/// Starts two clients for each replica, which run until `tasks` is dropped. Writes wait for the log, so a separate
/// client reads. Otherwise an old primary that has not noticed its failover would get no requests.
pub(crate) fn spawn_clients(
    tasks: &mut JoinSet<()>,
    access: &ClusterAccess,
    writer: impl Fn(&str) -> WriterHandle,
) -> Result<()> {
    for (node, address) in &access.replicas {
        let dial = Dial::tls(*address, &access.ca_pem, &access.password)?;
        tasks.spawn(write_loop(dial.clone(), writer(&node.to_string())));
        tasks.spawn(read_loop(dial, writer(&format!("{node}, reader"))));
    }
    Ok(())
}

async fn write_loop(dial: Dial, writer: WriterHandle) {
    let mut element = 0;
    loop {
        let ended = match dial.connect(CONNECT_TIMEOUT).await {
            Ok(mut connection) => write(&mut connection, &writer, &mut element).await,
            Err(error) => error,
        };
        writer.note_response(&ended.to_string());
        sleep(INTERVAL).await;
    }
}

async fn read_loop(dial: Dial, writer: WriterHandle) {
    loop {
        let ended = match dial.connect(CONNECT_TIMEOUT).await {
            Ok(mut connection) => read(&mut connection, &writer).await,
            Err(error) => error,
        };
        writer.note_response(&ended.to_string());
        sleep(INTERVAL).await;
    }
}

/// Appends elements until the connection fails. The outcome of the last element is unknown then, so no element is sent
/// twice.
async fn write(connection: &mut Connection, writer: &WriterHandle, element: &mut u64) -> io::Error {
    loop {
        *element += 1;
        let append = ["APPEND", &writer.key(*element), &WriterHandle::text(*element)];
        match connection.ask(&append).await.and_then(|answer| number(answer, writer)) {
            Ok(Some(length)) => writer.acknowledge(*element, length, Moment::now()),
            Ok(None) => {}
            Err(error) => return error,
        }
        sleep(INTERVAL).await;
    }
}

/// Reads the length of the string with the most recent acknowledged write, until the connection fails.
async fn read(connection: &mut Connection, writer: &WriterHandle) -> io::Error {
    loop {
        if let Some((key, at_least)) = writer.ledger().newest() {
            match connection
                .ask(&["STRLEN", &key])
                .await
                .and_then(|answer| number(answer, writer))
            {
                Ok(Some(length)) => writer.ledger().note_read(length, at_least),
                Ok(None) => {}
                Err(error) => return error,
            }
        }
        sleep(INTERVAL).await;
    }
}

/// Returns the number in a response. Returns `None` if the replica refused the request; the connection remains usable.
fn number(answer: Value, writer: &WriterHandle) -> io::Result<Option<usize>> {
    if let Value::Integer(number) = answer
        && let Ok(number) = usize::try_from(number)
    {
        writer.note_response("success");
        return Ok(Some(number));
    }
    let Value::Error(why) = answer else {
        writer.ledger().note_impossible();
        return Err(io::Error::other(format!(
            "{answer:?} is no valid reply to APPEND or STRLEN"
        )));
    };
    let why = String::from_utf8_lossy(&why);
    if why.starts_with("CLUSTERDOWN") {
        writer.ledger().note_lapse();
    }
    // The slot in the error depends on the key, so it is removed.
    let why: Vec<_> = why.split(' ').filter(|word| word.parse::<u16>().is_err()).collect();
    writer.note_response(&why.join(" "));
    Ok(None)
}
