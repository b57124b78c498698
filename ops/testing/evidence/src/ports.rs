//! Clients that are connected to each replica, and write and read every few milliseconds whatever its role. They show
//! the behaviour of the servers, without the pauses of client libraries.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use anyhow::Result;
use tenure_probe::{Connection, Dial, Ledger, Mode, Moment, Writer};
use tenure_resp::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster_access::{CONNECT_TIMEOUT, ClusterAccess};
use crate::responses::Responses;

/// Pause between two requests or connection attempts.
const INTERVAL: Duration = Duration::from_millis(3);

/// Client of one replica.
struct Client {
    name: String,
    responses: Responses,
    /// `None` for a client that reads.
    writer: Option<Writer>,
}

/// Starts two clients for each replica, which run until `tasks` is dropped. Writes wait for the log, so a separate
/// client reads. Otherwise an old primary that has not noticed its failover would get no requests.
pub(crate) fn spawn_clients(
    tasks: &mut JoinSet<()>,
    access: &ClusterAccess,
    ledger: &Ledger,
    responses: &Responses,
) -> Result<()> {
    for (node, address) in &access.replicas {
        let dial = Dial::tls(*address, &access.ca_pem, &access.password)?;
        let writer = ledger.writer(&node.to_string(), Mode::Append);
        for (name, writer) in [(node.to_string(), Some(writer)), (format!("{node}, reader"), None)] {
            let responses = responses.clone();
            tasks.spawn(
                Client {
                    name,
                    responses,
                    writer,
                }
                .run(dial.clone()),
            );
        }
    }
    Ok(())
}

impl Client {
    async fn run(self, dial: Dial) {
        loop {
            let Err(error) = self.use_connection(&dial).await;
            self.responses.lock().note(&self.name, &error.to_string());
            sleep(INTERVAL).await;
        }
    }

    /// Connects, and sends requests until the connection fails.
    async fn use_connection(&self, dial: &Dial) -> io::Result<Infallible> {
        let mut connection = dial.connect(CONNECT_TIMEOUT).await?;
        loop {
            let newest = self.responses.lock().newest.clone();
            if let Some(writer) = &self.writer {
                let write = writer.begin(Moment::now());
                match self.ask(&mut connection, &write.request).await? {
                    Some(length) => self.responses.lock().acknowledge(write, length, Moment::now()),
                    None => write.refuse(),
                }
            } else if let Some((key, at_least)) = newest
                && let Some(length) = self.ask(&mut connection, &["STRLEN".to_owned(), key]).await?
            {
                self.responses.lock().note_read(length, at_least);
            }
            sleep(INTERVAL).await;
        }
    }

    /// Returns the number in the response. Returns `None` if the replica refused the request; the connection remains usable.
    async fn ask(&self, connection: &mut Connection, request: &[String]) -> io::Result<Option<usize>> {
        let answer = connection.ask(request).await?;
        let mut responses = self.responses.lock();
        if let Value::Integer(number) = answer
            && let Ok(number) = usize::try_from(number)
        {
            responses.note(&self.name, "success");
            return Ok(Some(number));
        }
        let Value::Error(why) = answer else {
            responses.counts.impossible += 1;
            return Err(io::Error::other(format!(
                "{answer:?} is no valid reply to APPEND or STRLEN"
            )));
        };
        let why = String::from_utf8_lossy(&why);
        responses.counts.lapses += u64::from(why.starts_with("CLUSTERDOWN"));
        // The slot in the error depends on the key, so it is removed.
        let why: Vec<_> = why.split(' ').filter(|word| word.parse::<u16>().is_err()).collect();
        responses.note(&self.name, &why.join(" "));
        Ok(None)
    }
}
