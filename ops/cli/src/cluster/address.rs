//! What an application needs to connect to a cluster: the URL, the password, and the authority to trust.

use anyhow::anyhow;
use tenure_admin::{Cluster, percent_encoded};
use tenure_program::failure::Failure;

use crate::output::Table;

/// Formats the address of a cluster. The password is shown if it is known; the URL has the word PASSWORD otherwise.
pub(super) fn text(cluster: &Cluster, password: Option<&str>) -> String {
    let mut table = Table::bare();
    let complete = |url: &str| with_password(url, password.unwrap_or("PASSWORD"));
    if let Some(url) = &cluster.url {
        table.push(&["url", &complete(url)]);
        if cluster.sni_url.as_ref() == Some(url) {
            table.push(&[
                "",
                "(on the port that all clusters share: clients have to send the host name in TLS)",
            ]);
        }
    }
    if let Some(url) = cluster.sni_url.as_ref().filter(|url| cluster.url.as_ref() != Some(url)) {
        table.push(&["sni url", &complete(url)]);
        table.push(&[
            "",
            "(on the port that all clusters share, for clients that send the host name in TLS)",
        ]);
    }
    if let Some(url) = &cluster.reader_url {
        table.push(&["reader url", &complete(url)]);
    }
    if let Some(url) = cluster
        .reader_sni_url
        .as_ref()
        .filter(|_| cluster.reader_sni_url != cluster.reader_url)
    {
        table.push(&["reader sni url", &complete(url)]);
    }
    if let Some(password) = password {
        table.push(&["password", &format!("{password} (shown only once)")]);
    }
    if cluster.ca_pem.is_some() {
        let command = format!(
            "tenure cluster ca {} --tenant {} > ca.pem",
            cluster.name, cluster.tenant
        );
        table.push(&["ca", &command]);
    }
    format!("{table}\n")
}

/// Replaces the URLs of a cluster by those for reading.
pub(super) fn use_reader(cluster: &mut Cluster) -> Result<(), Failure> {
    if !cluster.spec.reader {
        let error = anyhow!("{}/{} has no reader URL", cluster.tenant, cluster.name);
        return Err(Failure::new(
            error,
            "a standalone cluster gets one with tenure cluster update NAME --reader on",
        ));
    }
    (cluster.url, cluster.sni_url) = (cluster.reader_url.take(), cluster.reader_sni_url.take());
    Ok(())
}

/// Adds the user `default` and a password to the URL of a cluster.
pub fn with_password(url: &str, password: &str) -> String {
    url.replacen("://", &format!("://default:{}@", percent_encoded(password)), 1)
}

/// Returns the host, without brackets, and the port of a cluster's URL, such as `rediss://redis.example.com:20000/0`.
pub fn host_and_port(url: &str) -> Option<(&str, &str)> {
    let (_, rest) = url.split_once("://")?;
    let (host, port) = rest.split('/').next()?.rsplit_once(':')?;
    Some((host.trim_start_matches('[').trim_end_matches(']'), port))
}

#[cfg(test)]
mod tests {
    use super::super::details::samples;
    use super::*;

    #[test]
    fn the_url_is_the_first_line_and_can_be_used_as_it_is() {
        let mut cluster = samples::cluster();
        assert_eq!(
            text(&cluster, Some("secret")),
            "\
url       rediss://default:secret@redis.example.com:20000/0
password  secret (shown only once)
ca        tenure cluster ca shop --tenant demo > ca.pem

"
        );
        let of_shop = Some("rediss://shop.demo.redis.example.com:6379/0".to_owned());
        cluster.sni_url = of_shop.clone();
        assert_eq!(
            text(&cluster, None),
            "\
url      rediss://default:PASSWORD@redis.example.com:20000/0
sni url  rediss://default:PASSWORD@shop.demo.redis.example.com:6379/0
         (on the port that all clusters share, for clients that send the host name in TLS)
ca       tenure cluster ca shop --tenant demo > ca.pem

"
        );
        (cluster.url, cluster.ca_pem) = (of_shop, None);
        assert_eq!(
            text(&cluster, None),
            "url  rediss://default:PASSWORD@shop.demo.redis.example.com:6379/0
     (on the port that all clusters share: clients have to send the host name in TLS)\n\n"
        );
    }
}
