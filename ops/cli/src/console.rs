//! `tenure console`

use std::net::IpAddr;

use anyhow::Context;
use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::{Failure, OrHint};

use crate::api_client::{ApiArguments, ApiClient};
use crate::output::say;

#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let url = link(&client)?;
    let body = serde_json::json!({ "url": url });
    client.output.show(&body, || format!("{url}\n"))?;
    say("open it in a browser within 30 minutes. It signs in once, with the permissions of your API key");
    Ok(())
}

/// Returns a link that signs in once.
pub fn link(client: &ApiClient) -> Result<String, Failure> {
    let path = client.send(calls::create_sign_in_link())?.path;
    let path = path.context("the response with the link was lost");
    Ok(origin(client.url()) + &path.or_hint("run the command again")?)
}

/// Returns the address of the console. On this machine it has no TLS, because a browser would warn about the certificate.
fn origin(api: &str) -> String {
    let address = api.trim_start_matches("https://").trim_end_matches('/');
    let host = address.rsplit_once(':').unwrap_or_default().0.trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|host| host.is_loopback());
    format!("{}://{address}", if is_local { "http" } else { "https" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_link_to_this_machine_has_no_tls() {
        for address in ["127.0.0.1:7400", "localhost:7400", "[::1]:7400"] {
            assert_eq!(origin(&format!("https://{address}")), format!("http://{address}"));
        }
        for url in [
            "https://10.0.0.1:7400",
            "https://localhost.example.com:7400",
            "https://localhost",
        ] {
            assert_eq!(origin(url), url);
        }
    }
}
