//! Handshakes between credentials, in memory.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tenure_types::{NodeId, NodeRole, WallTime};
use tenure_wire::control_v1::{EnrolmentAnswer, EnrolmentRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;

const LOG: Name = Name::Node(NodeRole::Log.node(NodeId::new(1)));
const DATA: Name = Name::Node(NodeRole::Data.node(NodeId::new(1)));
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Returns the validity of a certificate for 90 days that was issued this many days ago.
fn days_ago(days: u32) -> Validity {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap() - days * DAY;
    Validity {
        now: WallTime::from_unix_millis(now.as_secs() * 1000),
        lifetime: 90 * DAY,
    }
}

fn authority() -> Authority {
    Authority::generate("tests").unwrap()
}

fn of(authority: &Authority, name: Name) -> Credentials {
    authority.credentials(name, days_ago(0)).unwrap()
}

fn change(credentials: &Credentials, change: impl FnOnce(&mut Grant)) {
    let mut grant = Grant::clone(&credentials.grant());
    change(&mut grant);
    credentials.replace(grant).unwrap();
}

type Pair = (Secured<DuplexStream>, Secured<DuplexStream>);

async fn connect(client: &Credentials, name: Name, server: &Credentials) -> io::Result<Pair> {
    let (ours, theirs) = duplex(1 << 16);
    match tokio::join!(client.connect(name, None, ours), server.accept(theirs)) {
        (Ok(client), Ok(Incoming::Secured(server))) => Ok((client, server)),
        (Err(error), _) | (_, Err(error)) => Err(error),
        (_, Ok(Incoming::Enrolling(_))) => unreachable!("the client does not enrol"),
    }
}

async fn works((client, server): &mut Pair) -> bool {
    client.write_u8(7).await.is_ok() && server.read_u8().await.is_ok()
}

#[tokio::test]
async fn both_ends_need_a_valid_certificate_with_a_name() {
    let (own, other) = (authority(), authority());
    let (data, log) = (of(&own, DATA), of(&own, LOG));
    let (client, server) = connect(&data, LOG, &log).await.unwrap();
    assert_eq!((client.peer(), server.peer()), (LOG, DATA));
    assert!(connect(&data, Name::Control, &log).await.is_err(), "another process");
    let key = data.key().public();
    for refused in [
        other.issue(DATA, &key, days_ago(0)),
        own.issue(DATA, &key, days_ago(91)),
        own.issue_for_hosts(&["localhost".to_owned()].into(), &key, days_ago(0)),
    ] {
        change(&data, |grant| grant.certificate = refused.unwrap());
        assert!(connect(&data, LOG, &log).await.is_err());
    }
}

#[tokio::test]
async fn a_new_authority_closes_no_connection_and_a_revocation_does() {
    let (old, new) = (authority(), authority());
    let (data, log) = (of(&old, DATA), of(&old, LOG));
    let mut open = connect(&data, LOG, &log).await.unwrap();
    for (credentials, name) in [(&data, DATA), (&log, LOG)] {
        let certificate = new.issue(name, &credentials.key().public(), days_ago(0)).unwrap();
        credentials
            .replace(Grant::new(certificate, new.certificate().clone()))
            .unwrap();
    }
    assert!(works(&mut open).await && works(&mut connect(&data, LOG, &log).await.unwrap()).await);
    assert!(connect(&of(&old, DATA), LOG, &log).await.is_err());
    change(&log, |grant| grant.revoked = [data.key().public().fingerprint()].into());
    assert!(!works(&mut open).await);
    assert!(connect(&data, LOG, &log).await.is_err() && connect(&log, DATA, &data).await.is_err());
}

#[tokio::test]
async fn a_node_enrols_only_with_a_key_to_which_the_pinned_authority_gave_the_name_of_the_control_plane() {
    let (old, new) = (authority(), authority());
    let (control, key) = (of(&new, Name::Control), Key::generate().unwrap());
    let (own, forged) = (
        control.key().public(),
        Authority::from_pem(&old.certificate().to_string(), &new.key().to_pem()),
    );
    assert!(matches!(forged, Err(IdentityError::OtherKey)));
    for (introduction, pinned, is_trusted) in [
        (old.issue(Name::Control, &own, days_ago(0)), &old, true),
        (old.issue(Name::Control, &own, days_ago(0)), &authority(), false),
        (old.issue(DATA, &own, days_ago(0)), &old, false),
        (old.issue(Name::Control, &key.public(), days_ago(0)), &old, false),
        (old.issue(Name::Control, &own, days_ago(91)), &old, false),
    ] {
        change(&control, |grant| {
            grant.introductions = vec![old.certificate().clone(), introduction.unwrap()]
        });
        let (ours, theirs) = duplex(1 << 16);
        let serve = async {
            let Ok(Incoming::Enrolling(mut enrolling)) = control.accept(theirs).await else {
                return None;
            };
            enrolling.request().await.ok()?;
            enrolling.answer(&EnrolmentAnswer::default()).await.ok()?;
            Some(enrolling.key)
        };
        let request = EnrolmentRequest::default();
        let (answer, seen) = tokio::join!(enrol(ours, &key, pinned.certificate().fingerprint(), &request), serve);
        assert_eq!((answer.is_ok(), seen), (is_trusted, is_trusted.then(|| key.public())));
    }
}

#[test]
fn credentials_and_tokens_are_read_back_from_their_text() {
    let own = authority();
    let credentials = of(&own, DATA);
    change(&credentials, |grant| {
        let hosts = ["10.0.0.1", "data-1.test"].map(str::to_owned).into();
        grant.public_certificate = own.issue_for_hosts(&hosts, &grant.certificate.key, days_ago(0)).ok();
        grant.authorities.push(authority().certificate().clone());
        (grant.platform, grant.revoked) = (Fingerprint([1; 32]), [Fingerprint([2; 32])].into());
        grant.revoked_names = ["data-3".parse().unwrap()].into();
        grant.snapshotters = Some([1, 12].map(NodeId::new).into());
        grant.log_addresses = [(NodeId::new(2), "[::1]:7411".parse().unwrap())].into();
    });
    let text = credentials.to_pem();
    assert_eq!(
        Credentials::from_pem(&format!("{text}of a newer version\n"))
            .unwrap()
            .grant(),
        credentials.grant()
    );
    assert!(Credentials::from_pem(&format!("{}{text}", Key::generate().unwrap().to_pem())).is_err());
    assert!(Credentials::from_pem(&format!("{text}revoked 12\n")).is_err());
    let token = JoinToken {
        authority: own.certificate().fingerprint(),
        secret: [1; 16],
    };
    assert_eq!(token.reveal().parse(), Ok(token.clone()));
    assert!(token.reveal()[..100].parse::<JoinToken>().is_err() && !format!("{token:?}").contains("01010101"));
}

#[test]
fn a_certificate_for_hosts_never_names_a_process() {
    let (own, key) = (authority(), Key::generate().unwrap().public());
    for host in [
        "control.tenure.internal",
        "NODE-1.log.tenure.internal.",
        "*.log.tenure.internal",
    ] {
        let hosts = BTreeSet::from(["localhost", host].map(str::to_owned));
        assert!(own.issue_for_hosts(&hosts, &key, days_ago(0)).is_err(), "{host}");
    }
}

#[test]
fn a_certificate_is_renewed_after_a_third_of_its_lifetime_and_if_the_clock_was_ahead() {
    let not_after = of(&authority(), DATA).grant().certificate.not_after;
    let after = |days: u32| Validity {
        now: WallTime::from_unix_millis(not_after.as_unix_millis() - (90 - days as u64) * 1000 * DAY.as_secs()),
        lifetime: 90 * DAY,
    };
    assert_eq!(
        [0, 29, 31].map(|days| after(days).is_due(not_after)),
        [false, false, true]
    );
    assert_eq!([59, 61].map(|days| after(days).is_late(not_after)), [false, true]);
    assert!(days_ago(1).is_due(not_after));
}

#[tokio::test]
async fn the_supplied_certificate_is_shown_only_for_its_names() {
    let (public, own, key) = (authority(), authority(), Key::generate().unwrap());
    let issue = |authority: &Authority, key: &Key, host: &str| {
        authority.issue_for_hosts(&[host.to_owned()].into(), &key.public(), days_ago(0))
    };
    let chain = issue(&public, &key, "redis.test").unwrap().to_string();
    assert!(matches!(
        Supplied::from_pem(&chain, &own.key().to_pem(), None),
        Err(IdentityError::OtherKey)
    ));
    let from =
        |authority: &Authority| Supplied::from_pem(&chain, &key.to_pem(), Some(&authority.certificate().to_string()));
    assert!(from(&public).is_ok() && matches!(from(&own), Err(IdentityError::Untrusted(_))));
    let supplied = Supplied::from_pem(&(chain.clone() + &key.to_pem()), &key.to_pem(), None).unwrap();
    assert_eq!(supplied.chain_pem, chain);
    let credentials = of(&own, Name::Control);
    change(&credentials, |grant| {
        grant.public_certificate = issue(&own, credentials.key(), "localhost").ok()
    });
    let face = PublicFace {
        supplied: tokio::sync::watch::channel(Some(Arc::new(supplied))).1,
        own: credentials,
    };
    let acceptor = TlsAcceptor::from(server_config(face).unwrap());
    for (host, trusted) in [("redis.test", public), ("localhost", own)] {
        let connector = TlsConnector::from(client_config(&[trusted.certificate().clone()]).unwrap());
        let (ours, theirs) = duplex(1 << 16);
        let (connected, _) = tokio::join!(
            connector.connect(host.try_into().unwrap(), ours),
            acceptor.accept(theirs)
        );
        assert!(connected.is_ok(), "{host}");
    }
}

#[test]
fn an_authority_whose_certificates_would_be_refused_is_not_imported() {
    let (key, mut params) = (Key::generate().unwrap(), rcgen::CertificateParams::default());
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let import = |params: &rcgen::CertificateParams| {
        let certificate = Certificate::from_der(params.self_signed(&*key.0).unwrap().der()).unwrap();
        Authority::import(&certificate.to_string(), &key.to_pem(), days_ago(0).now)
    };
    import(&params).unwrap();
    // A second common name.
    params
        .distinguished_name
        .push(rcgen::DnType::CustomDnType(vec![2, 5, 4, 3]), "twice");
    assert!(matches!(import(&params), Err(IdentityError::UnfitAuthority)));
}
