//! Identity of a node: joins with a token at the first start, and then keeps its credentials current. The comments here are the manual of
//! `[identity]`.
//! Guarantees that a node with credentials starts without a control plane, and that its key is on its disk before anybody learns of it. The
//! control plane is told of a grant only once that is on the disk, too. A node whose key is revoked ends. Each request carries the
//! report of the process, and its answer may be an order to restart.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use serde::Deserialize;
use tenure_identity::{Certificate, Credentials, EnrolmentError, Fingerprint, Grant, JoinToken, Key, Name, enrol};
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_program::failure::{DEFECT, Exit, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::stop_signals::StopSignals;
use tenure_program::timestamp;
use tenure_types::{Address, Clock, Host, NodeId, NodeRole};
use tenure_wire::control_v1::enrolment_answer::Outcome;
use tenure_wire::control_v1::{EnrolmentRequest, Visit, Welcome};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::control_channels::connect;
use super::process::Process;

/// Timeout for connecting with a control plane.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout of an answer, which a control plane delays by up to 10 s.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// Pause between two requests. Doubles after each failure.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

const CHECK_FILE: &str =
    "check that data_dir, or the folder of file under [identity], exists and that this user may read and write there";
const NEW_TOKEN: &str = "use a new token of this platform: tenure join-token create";

/// Hint for an installed machine that was removed.
pub const REJOIN: &str = "to use this machine again, run tenure leave, and then tenure join with a token";

/// Section of an example configuration.
pub(super) const EXAMPLE: &str = r#"  [identity]                          # key and certificates, which are renewed by themselves
  token_file = "join.token"           # from tenure join-token create; read only until the node has joined
  # file = "credentials.pem"          # default: in data_dir
"#;

/// Section `[identity]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IdentityText {
    /// File with a join token. Read only if the node has no certificate yet. Default none. Since 0.1.
    pub(super) token_file: Option<PathBuf>,
    /// File with the node's private key, its certificates and the authorities that it trusts. The node creates and replaces it. Default
    /// `credentials.pem` in `data_dir`. Since 0.1.
    #[serde(default)]
    pub(super) file: PathBuf,
}

impl IdentityText {
    /// Makes relative paths start at `folder`, and sets the default.
    pub(super) fn start_at(&mut self, folder: &Path, data_dir: &Path) {
        self.token_file = self.token_file.take().map(|file| folder.join(file));
        self.file = match self.file.as_os_str().is_empty() {
            true => data_dir.join("credentials.pem"),
            false => folder.join(&self.file),
        };
    }

    /// Returns the section of a node that has the defaults.
    pub fn default_in(data_dir: &Path) -> Self {
        let mut default = Self::default();
        default.start_at(data_dir, data_dir);
        default
    }

    /// Returns the number and the credentials of a node that has joined, for commands that act in its name.
    pub fn read(&self, role: NodeRole) -> Result<(NodeId, Credentials), Failure> {
        let text = self
            .text()?
            .ok_or_else(|| anyhow!("{} does not exist", self.file.display()));
        self.parse(
            &text.or_hint("use the configuration of a node that has been started")?,
            role,
            None,
        )
    }

    /// Whether the file has more than a key.
    pub fn has_joined(&self) -> Result<bool, Failure> {
        Ok(self.text()?.as_deref().is_some_and(has_certificate))
    }

    fn text(&self) -> Result<Option<String>, Failure> {
        match fs::read_to_string(&self.file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read
                .map(Some)
                .with_context(|| format!("could not read {}", self.file.display()))
                .or_hint(CHECK_FILE),
        }
    }

    fn parse(&self, text: &str, role: NodeRole, number: Option<NonZeroU64>) -> Result<(NodeId, Credentials), Failure> {
        let credentials = Credentials::from_pem(text).map_err(|error| self.damaged(error))?;
        let found = match credentials.grant().certificate.name {
            Some(Name::Node(name))
                if name.role == role && number.is_none_or(|number| number.get() == name.id.get()) =>
            {
                return Ok((name.id, credentials));
            }
            Some(Name::Node(name)) => name.to_string(),
            Some(Name::Control) | None => "a control plane".to_owned(),
        };
        let error = anyhow!("{} belongs to {found}", self.file.display());
        Err(Failure::new(
            error,
            "check node and data_dir: one of them belongs to another node",
        ))
    }

    fn damaged(&self, error: impl Into<anyhow::Error>) -> Failure {
        let error = error.into().context(format!("{} cannot be used", self.file.display()));
        Failure::new(
            error,
            "revoke the node with tenure certificate revoke, delete the file, and start the node with a join token",
        )
    }

    fn token(&self) -> Result<JoinToken, Failure> {
        let missing = || {
            anyhow!(
                "this node has no certificate in {}, and no token to get one",
                self.file.display()
            )
        };
        let hint = "set token_file under [identity]; tenure join-token create prints a token. If the node has run before, check data_dir";
        let path = self.token_file.as_ref().ok_or_else(missing).or_hint(hint)?;
        let token = fs::read_to_string(path)
            .map_err(anyhow::Error::from)
            .and_then(|text| Ok(text.trim().parse()?));
        token
            .with_context(|| format!("could not read the join token in {}", path.display()))
            .or_hint(NEW_TOKEN)
    }

    /// Replaces the file, without blocking this thread: a log node does everything on it.
    async fn save(&self, text: String) -> anyhow::Result<()> {
        let file = self.file.clone();
        spawn_blocking(move || replace(&file, &text, PRIVATE)).await?
    }
}

/// Node, as its configuration describes it.
pub struct Member {
    pub(super) role: NodeRole,
    /// `None`: the control plane chooses the number.
    pub(super) number: Option<NonZeroU64>,
    /// Section `[identity]` of its configuration.
    pub identity: IdentityText,
    /// Addresses of the control planes. Without any, the credentials are never renewed.
    pub control: Vec<Address>,
    /// Host that the node announces.
    pub(super) host: Option<Host>,
    /// Address that a log node announces.
    pub(super) address: Option<Address>,
    pub(super) metrics: Option<SocketAddr>,
}

/// Position in the list of control planes, and the pause before the next request.
#[derive(Default)]
struct Attempts {
    failures: usize,
    pause: Duration,
    last_reason: String,
}

impl Member {
    /// Gets the number and the credentials of the node, and renews them while `serve` runs.
    pub(super) async fn run(
        self,
        process: &Process,
        serve: impl AsyncFnOnce(NodeId, Credentials) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut stop = StopSignals::listen()?;
        let text = tokio::select! {
            joined = Box::pin(self.join(|| self.identity.token())) => joined?,
            () = stop.next() => return Ok(()),
        };
        let (node, credentials) = self.identity.parse(&text, self.role, self.number)?;
        tokio::select! {
            served = Box::pin(serve(node, credentials.clone())) => served,
            revoked = Box::pin(self.renew(&credentials, &text, process)) => Err(revoked),
        }
    }

    /// Returns the text of the stored credentials. A node that has none waits for a control plane, and joins with the token.
    pub async fn join(&self, token: impl FnOnce() -> Result<JoinToken, Failure>) -> Result<String, Failure> {
        let stored_key = match self.identity.text()? {
            Some(text) if has_certificate(&text) => return Ok(text),
            only_key => only_key,
        };
        let token = token()?;
        if self.control.is_empty() {
            return Err(Failure::new(
                anyhow!("this node knows no control plane to join"),
                "add addresses under [control]",
            ));
        }
        // 1. Store the key. 2. Ask. 3. Store the grant. After a crash, the control plane knows the key, and gives it the same name.
        let key = match stored_key {
            Some(text) => Key::from_pem(&text).map_err(|error| self.identity.damaged(error))?,
            None => Key::generate().or_hint(DEFECT)?,
        };
        self.identity.save(key.to_pem()).await.or_hint(CHECK_FILE)?;
        let request = EnrolmentRequest {
            token_secret: token.secret.to_vec().into(),
            ..self.request()
        };
        let mut attempts = Attempts::default();
        loop {
            let address = self.next(&attempts).await;
            let answer = ask(address, None, &key, token.authority, request.clone()).await;
            match answer {
                Ok(Some(Outcome::Grant(grant))) => {
                    let text = key.to_pem() + &grant;
                    let (node, _) = self.identity.parse(&text, self.role, self.number)?;
                    self.identity.save(text.clone()).await.or_hint(CHECK_FILE)?;
                    info!(node = %self.role.node(node), "joined the platform");
                    return Ok(text);
                }
                Ok(Some(Outcome::Refused(reason))) => return Err(refused(address, reason)),
                Ok(Some(Outcome::Revoked(reason))) => return Err(self.revoked(reason)),
                Err(error @ EnrolmentError::OtherAuthority(_)) => return Err(other_platform(address, error)),
                Ok(Some(Outcome::Unavailable(reason))) => attempts.fail("waiting to join", address, reason),
                Ok(Some(Outcome::Welcome(_) | Outcome::Restart(_)) | None) => {
                    attempts.fail("waiting to join", address, "its answer is not understood")
                }
                Err(error) => attempts.fail("waiting to join", address, error),
            }
        }
    }

    /// Keeps the credentials and their file current, until the key is revoked. `text` is that of the file.
    async fn renew(&self, credentials: &Credentials, text: &str, process: &Process) -> Failure {
        let (key, mut stored, mut attempts) = (credentials.key(), credentials.grant(), Attempts::default());
        if self.control.is_empty() {
            warn!(
                expires_at = timestamp::text(stored.certificate.not_after),
                "the certificate is not renewed: add [control] to the configuration"
            );
            return std::future::pending().await;
        }
        // Hash the text as it was received: a newer control plane may write lines that this version ignores.
        let mut hash = Fingerprint::of(text.strip_prefix(&key.to_pem()).unwrap_or(text).as_bytes());
        loop {
            let (address, news) = (self.next(&attempts).await, process.changed());
            let report = process
                .report()
                .await
                .and_then(|report| serde_json::to_string(&report).ok());
            let request = EnrolmentRequest {
                report: report.unwrap_or_default(),
                certificate: stored.certificate.to_string(),
                public_certificate: stored
                    .public_certificate
                    .as_ref()
                    .map(ToString::to_string)
                    .unwrap_or_default(),
                grant_sha256: hash.0.to_vec().into(),
                ..self.request()
            };
            let answer = tokio::select! {
                answer = ask(address, Some(credentials), key, issuer(credentials), request) => answer,
                () = news => continue,
            };
            let outcome = match answer {
                Ok(Some(Outcome::Welcome(_)) | None) => Ok(()),
                Ok(Some(Outcome::Restart(_))) => {
                    info!("restarting for an upgrade");
                    process.stop();
                    return std::future::pending().await;
                }
                Ok(Some(Outcome::Grant(grant))) => self.apply(credentials, &grant).await.map(|()| {
                    (stored, hash) = (credentials.grant(), Fingerprint::of(grant.as_bytes()));
                }),
                Ok(Some(Outcome::Revoked(reason))) => return self.revoked(reason),
                Ok(Some(Outcome::Refused(reason) | Outcome::Unavailable(reason))) => Err(anyhow!(reason)),
                Err(error) => Err(error.into()),
            };
            match outcome {
                Ok(()) => attempts.succeed(),
                Err(error) => attempts.fail("the certificate cannot be renewed now", address, format!("{error:#}")),
            }
        }
    }

    /// Uses a grant at once, also if the disk is full.
    async fn apply(&self, credentials: &Credentials, text: &str) -> anyhow::Result<()> {
        let (grant, now) = (text.parse::<Grant>()?, MachineClock.wall());
        if credentials.grant().certificate.is_valid_at(now) && !grant.certificate.is_valid_at(now) {
            let issued = timestamp::text(grant.certificate.issued_at());
            bail!(
                "the new certificate of {issued} is not valid now: check the clocks of this machine and of the control plane"
            );
        }
        let renewed = (grant.certificate != credentials.grant().certificate).then_some(grant.certificate.not_after);
        credentials.replace(grant)?;
        self.identity.save(credentials.key().to_pem() + text).await?;
        renewed.inspect(|end| info!(expires_at = timestamp::text(*end), "renewed the certificate"));
        Ok(())
    }

    fn request(&self) -> EnrolmentRequest {
        let listens = self
            .metrics
            .map(|address| address.ip())
            .filter(|ip| !ip.is_unspecified());
        EnrolmentRequest {
            role: self.role.name().to_owned(),
            node: self.number.map_or(0, NonZeroU64::get),
            hosts: self
                .host
                .clone()
                .into_iter()
                .chain(listens.map(Host::Ip))
                .map(String::from)
                .collect(),
            address: self.address.clone().map(String::from).unwrap_or_default(),
            ..EnrolmentRequest::default()
        }
    }

    /// Waits for the pause, and returns the control plane to ask: the next one if the last one failed. There must be one.
    async fn next(&self, attempts: &Attempts) -> &Address {
        sleep(attempts.pause).await;
        &self.control[attempts.failures % self.control.len()]
    }

    fn revoked(&self, reason: String) -> Failure {
        let hint = format!(
            "to let this machine join again, delete {}, and start it with a join token",
            self.identity.file.display()
        );
        Failure::new(anyhow!(reason), hint).with_exit(Exit::Removed)
    }
}

/// Machine that asks a control plane for a welcome.
pub enum Visitor {
    /// Machine that is about to join, with its token.
    Stranger(JoinToken),
    /// Machine that has joined, with the credentials of its data node.
    Node(Credentials),
    /// The same, but it does not look for a control plane at other addresses.
    NodeAt(Credentials),
}

impl Visitor {
    /// Asks once. `probe` is the number of one that the machine has written to the object store, or 0.
    pub async fn visit(&self, address: &Address, probe: u64) -> Result<Welcome, Failure> {
        let mut request = EnrolmentRequest {
            visit: Some(Visit { probe, only_ca: false }),
            ..EnrolmentRequest::default()
        };
        let answer = match self {
            Self::Stranger(token) => {
                request.token_secret = token.secret.to_vec().into();
                ask(
                    address,
                    None,
                    &Key::generate().or_hint(DEFECT)?,
                    token.authority,
                    request,
                )
                .await
            }
            Self::Node(own) => ask(address, Some(own), own.key(), issuer(own), request).await,
            Self::NodeAt(own) => ask(address, None, own.key(), issuer(own), request).await,
        };
        match answer {
            Ok(Some(Outcome::Welcome(welcome))) => Ok(welcome),
            Ok(Some(Outcome::Refused(reason))) => Err(refused(address, reason)),
            Ok(Some(Outcome::Unavailable(reason))) => Err(Failure::new(anyhow!(reason), "try again later")),
            Ok(Some(Outcome::Revoked(reason))) => Err(Failure::new(anyhow!(reason), REJOIN).with_exit(Exit::Removed)),
            Ok(Some(Outcome::Grant(_) | Outcome::Restart(_)) | None) => Err(Failure::new(
                anyhow!("the answer of {address} is not understood"),
                "install the version that the control plane has",
            )),
            Err(EnrolmentError::OtherAuthority(_)) if !matches!(self, Self::Stranger(_)) => Err(Failure::new(
                anyhow!("this machine belongs to another installation than {address}"),
                "check the address. To take the machine out of its installation: tenure leave",
            )),
            Err(error @ EnrolmentError::OtherAuthority(_)) => Err(other_platform(address, error)),
            Err(error) => Err(Failure::new(
                anyhow!("no control plane answers at {address}: {error}"),
                format!(
                    "check the address, run tenure doctor on its machine, and open port {} there. If that machine is lost: tenure init --recover",
                    address.port
                ),
            )),
        }
    }
}

/// Sends a request to a control plane of this authority. A node with credentials also finds one that has moved.
async fn ask(
    address: &Address,
    credentials: Option<&Credentials>,
    key: &Key,
    authority: Fingerprint,
    mut request: EnrolmentRequest,
) -> Result<Option<Outcome>, EnrolmentError> {
    let socket = timeout(CONNECT_TIMEOUT, connect(address, credentials))
        .await
        .map_err(std::io::Error::from)??;
    let own: IpAddr = socket.local_addr()?.ip();
    request.hosts.push(own.to_string());
    let answer = timeout(ANSWER_TIMEOUT, Box::pin(enrol(socket, key, authority, &request))).await;
    Ok(answer.map_err(std::io::Error::from)??.outcome)
}

/// Whether a text has a certificate, or a damaged one.
fn has_certificate(text: &str) -> bool {
    !Certificate::all_in(text).is_ok_and(|all| all.is_empty())
}

/// Returns the hash of the authority by which a node knows its control plane.
fn issuer(credentials: &Credentials) -> Fingerprint {
    let grant = credentials.grant();
    grant
        .authorities
        .first()
        .map_or(grant.platform, Certificate::fingerprint)
}

fn refused(address: &Address, reason: String) -> Failure {
    let hint = "tenure join-token create makes a new token, and tenure certificate list shows all nodes";
    Failure::new(
        anyhow!(reason).context(format!("the control plane at {address} has refused this node")),
        hint,
    )
}

fn other_platform(address: &Address, error: EnrolmentError) -> Failure {
    let error = anyhow!(error).context(format!("the join token is for another platform than {address}"));
    Failure::new(error, format!("check the address of the control plane, or {NEW_TOKEN}"))
}

impl Attempts {
    fn succeed(&mut self) {
        self.pause = PAUSE_MIN;
        self.last_reason.clear();
    }

    /// Logs the same reason only once as a warning.
    fn fail(&mut self, what: &'static str, control: &Address, reason: impl ToString) {
        let reason = reason.to_string();
        if self.last_reason == reason {
            debug!(%control, reason, "{what}");
        } else {
            warn!(%control, reason, "{what}");
        }
        (self.failures, self.last_reason) = (self.failures.wrapping_add(1), reason);
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use tenure_devcluster::Authority;
    use tenure_identity::Validity;
    use tenure_types::WallTime;

    use super::*;

    #[tokio::test]
    async fn a_valid_certificate_is_not_exchanged_for_one_from_a_wrong_clock() {
        let (folder, authority) = (tempfile::tempdir().unwrap(), Authority::new().unwrap());
        let name = NodeRole::Data.node(NodeId::new(1));
        let mut member = Member {
            role: name.role,
            number: None,
            identity: IdentityText::default(),
            control: Vec::new(),
            host: None,
            address: None,
            metrics: None,
        };
        member.identity.start_at(folder.path(), folder.path());
        let (credentials, validity) = (authority.issue(name).unwrap(), Authority::validity().unwrap());
        for (ahead_hours, is_used) in [(2, false), (0, true)] {
            let now = WallTime::from_unix_millis(validity.now.as_unix_millis() + ahead_hours * 3_600_000);
            let certificate = authority
                .0
                .issue(name.into(), &credentials.key().public(), Validity { now, ..validity });
            let grant = Grant::new(certificate.unwrap(), authority.0.certificate().clone());
            assert_eq!(member.apply(&credentials, &grant.to_string()).await.is_ok(), is_used);
            assert_eq!(
                (*credentials.grant() == grant, member.identity.file.exists()),
                (is_used, is_used)
            );
        }
    }
}
