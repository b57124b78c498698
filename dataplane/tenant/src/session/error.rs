//! Errors of session commands, with the texts that clients receive. Where Redis has such an error, the text is the same.

use std::fmt;

use crate::leases::STUCK_AFTER;
use crate::replica::Refusal;
use crate::scripts::LoadError;

/// Error of a session command. Its text is sent to the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SessionError {
    /// Error that commands on data return, too.
    #[error(transparent)]
    Command(#[from] tenure_engine::CommandError),
    /// Error of a script, or the reason why it was stopped.
    #[error(transparent)]
    Script(#[from] tenure_scripts::ScriptError),
    #[error(transparent)]
    ScriptEnded(#[from] crate::replica::ScriptEnd),
    /// Refusal of a command that stops the script that has called it.
    #[error(transparent)]
    ScriptRefused(Refusal),
    #[error(
        "ERR the writes of the script took more than {} s, so nothing was changed: replicas would need as long without a pause. Write less at once",
        STUCK_AFTER.as_secs()
    )]
    ScriptWritesTooSlow,
    #[error(transparent)]
    Publish(#[from] crate::pubsub::TooSlow),
    #[error("NOPERM Scripts and functions are turned off for this tenant. Ask the operator of the platform")]
    ScriptsOff,
    #[error(transparent)]
    Load(LoadError),
    #[error("ERR Function not found")]
    FunctionNotFound,
    #[error("ERR Bad number of keys provided")]
    BadNumberOfKeys,
    #[error("ERR Library not found")]
    LibraryNotFound,
    #[error("ERR Library '{name}' already exists")]
    LibraryExists { name: String },
    #[error("ERR Unknown option given: {option}")]
    UnknownOption { option: String },
    #[error("ERR Unknown argument {option}")]
    UnknownArgument { option: String },
    #[error("ERR library name argument was not given")]
    LibraryNameMissing,
    #[error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")]
    RestorePolicy,
    #[error("ERR Number of keys can't be negative")]
    NegativeKeys,
    #[error("ERR Number of keys can't be greater than number of args")]
    TooManyKeys,
    #[error("ERR Can not execute a script with write flag using *_ro command.")]
    ScriptWrites,
    #[error("ERR Can not run script on cluster, 'no-cluster' flag is set.")]
    ScriptNotOnCluster,
    #[error("ERR {command} FLUSH only {} SYNC|ASYNC option", if *command == "SCRIPT" { "support" } else { "supports" })]
    FlushMode { command: &'static str },
    #[error("ERR Library {name} already exists")]
    RestoredExists { name: String },
    #[error("ERR MULTI calls can not be nested")]
    NestedMulti,
    #[error("ERR EXEC without MULTI")]
    ExecWithoutMulti,
    #[error("ERR DISCARD without MULTI")]
    DiscardWithoutMulti,
    #[error("ERR WATCH inside MULTI is not allowed")]
    WatchInsideMulti,
    /// A command was rejected when it was queued.
    #[error("EXECABORT Transaction discarded because of previous errors.")]
    TransactionAborted,
    /// A queued command can't run now.
    #[error("EXECABORT Transaction discarded because of: {because}")]
    TransactionRefused { because: Refusal },
    /// The shard refuses access to its data.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Error of AUTH and HELLO. The same for an unknown user and a wrong password, so that nobody can guess user names.
    #[error("WRONGPASS invalid username-password pair or user is disabled.")]
    WrongPassword,
    #[error("NOAUTH this cluster requires a client certificate: connect with one that its authority has signed")]
    NoCertificate,
    #[error(
        "ERR Usernames can't contain spaces or null characters. They have 1 to {} bytes of UTF-8 without control characters, and are not . or ..",
        tenure_types::User::NAME_BYTES_MAX
    )]
    InvalidUserName,
    #[error("ERR {0}")]
    Rules(#[from] tenure_types::RuleError),
    #[error(transparent)]
    UserChange(#[from] crate::messages::ChangeError),
    #[error(
        "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
         configuration is correct?"
    )]
    NoPasswordConfigured,
    #[error("ERR Protocol version is not an integer or out of range")]
    InvalidProtocolVersion,
    #[error("NOPROTO unsupported protocol version")]
    UnsupportedProtocol,
    #[error("ERR Syntax error in HELLO option '{option}'")]
    HelloOption { option: String },
    #[error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
         <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
    )]
    HelloBeforeAuth,
    /// The shards of a cluster can't swap databases at the same moment.
    #[error("ERR {command} is not allowed in cluster mode")]
    NeedsStandalone { command: String },
    #[error("ERR This instance has cluster support disabled")]
    NeedsClusterMode,
    /// `what` is `Client names` or an attribute of CLIENT SETINFO.
    #[error("ERR {what} cannot contain spaces, newlines or special characters.")]
    NotPrintable { what: &'static str },
    #[error("ERR {what} cannot be longer than {bytes_max} bytes")]
    NameTooLong { what: &'static str, bytes_max: usize },
    #[error("ERR Unrecognized option '{option}'")]
    UnknownAttribute { option: String },
    #[error("ERR Unknown client type '{name}'")]
    UnknownClientType { name: String },
    #[error("ERR No such user '{name}'")]
    NoSuchUser { name: String },
    #[error("ERR No such client")]
    NoSuchClient,
    #[error(transparent)]
    Tracking(#[from] TrackingError),
    #[error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")]
    UnblockReason,
    #[error("ERR Invalid command specified")]
    CommandNotFound,
    #[error("ERR The command has no key arguments")]
    CommandWithoutKeys,
    #[error("ERR Invalid number of arguments specified for command")]
    CommandArity,
    #[error("ERR Invalid arguments specified for command")]
    CommandArguments,
    #[error("ERR a connection can watch at most {keys_max} keys")]
    TooManyWatched { keys_max: usize },
    #[error("ERR a request can contain at most {names_max} names")]
    TooManyNames { names_max: usize },
    #[error("ERR Invalid slot")]
    InvalidSlot,
    #[error("ERR Invalid slot or number of keys")]
    InvalidSlotOrCount,
    #[error("ERR Unknown node {id}")]
    UnknownNode { id: String },
    #[error("ERR The specified node is not a master")]
    NotAMaster,
    #[error("ERR value is out of range, must be between 0 and 1")]
    LocalCopies,
    #[error("ERR {command} cannot be used with replica instances. Send it to the primary")]
    WaitOnReplica { command: &'static str },
    #[error("{}", crate::frontend::WAIT_ENDED)]
    WaitEnded,
    #[error("ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {command} HELP.")]
    SubcommandArguments { command: &'static str, subcommand: String },
    #[error("ERR Unknown option or number of arguments for CONFIG SET - '{name}'")]
    UnknownSetting { name: String },
    #[error(
        "ERR CONFIG SET failed (possibly related to argument '{name}') - argument must be between {min} and {max} \
         inclusive"
    )]
    SettingRange { name: String, min: i64, max: i64 },
    #[error(
        "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - Invalid event class character. Use \
         'Ag$lshzxeKEtmdn'."
    )]
    EventClasses,
    #[error("OOM these subscriptions need more memory than is left of 'maxmemory-clients', nothing was executed")]
    TooManySubscriptions,
    #[error("WRONGPASS only replicas of this cluster can relay its messages")]
    WrongRelaySecret,
    #[error("ERR No samples available for event '{event}'")]
    NoSuchEvent { event: String },
    #[error("ERR Unknown category '{name}'")]
    UnknownCategory { name: String },
    #[error(
        "ERR the file would have only one of this cluster's {shards} shards. Run redis-cli --cluster backup with an address from \
         CLUSTER NODES"
    )]
    ExportOfOneShard { shards: usize },
    #[error("ERR SYNC is not allowed with subscriptions or after MONITOR")]
    ExportToSubscriber,
    /// Redis command that tenants can't use.
    #[error("ERR {command} is not for tenants: {reason}")]
    NotForTenants { command: String, reason: Reason },
}

impl From<LoadError> for SessionError {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Command(error) => Self::Command(error),
            LoadError::Script(error) => Self::Script(error),
            LoadError::LibraryNotLoaded { .. }
            | LoadError::FunctionExists { .. }
            | LoadError::TooManyFunctions { .. }
            | LoadError::NoFunctions
            | LoadError::EngineNotFound { .. }
            | LoadError::NoScript => Self::Load(error),
        }
    }
}

/// Error of CLIENT TRACKING or CLIENT CACHING. The texts are those of Redis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TrackingError {
    #[error("ERR A client can only redirect to a single other client")]
    TwoRedirects,
    #[error("ERR The client ID you want redirect to does not exist")]
    NoSuchRedirect,
    #[error("ERR PREFIX option requires BCAST mode to be enabled")]
    PrefixWithoutBroadcast,
    #[error(
        "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode."
    )]
    SwitchesBroadcast,
    #[error("ERR OPTIN and OPTOUT are not compatible with BCAST")]
    OptWithBroadcast,
    #[error("ERR You can't specify both OPTIN mode and OPTOUT mode")]
    OptInAndOut,
    #[error(
        "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode."
    )]
    SwitchesOpt,
    #[error(
        "ERR Prefix '{prefix}' overlaps with an existing prefix '{other}'. Prefixes for a single client must not overlap."
    )]
    OverlapsExisting { prefix: String, other: String },
    #[error(
        "ERR Prefix '{prefix}' overlaps with another provided prefix '{other}'. Prefixes for a single client must not overlap."
    )]
    OverlapsProvided { prefix: String, other: String },
    #[error("OOM these prefixes need more memory than is left of 'maxmemory-clients', nothing was executed")]
    NoMemoryForPrefixes,
    #[error(
        "ERR all clients of a shard together can track at most {max} prefixes, nothing was executed. Use shorter ones"
    )]
    TooManyPrefixes { max: usize },
    #[error(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
    )]
    NotTracking,
    #[error("ERR CLIENT CACHING {word} is only valid when tracking is enabled in {mode} mode.")]
    CachingInOtherMode { word: &'static str, mode: &'static str },
}

/// Reason why tenants can't use a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The command saves data.
    Durable,
    /// The command changes the replication, or makes its client a replica.
    Replication,
    /// The command changes slots or nodes.
    Topology,
    /// The command changes or saves settings.
    Settings,
    /// The command reads users from a file.
    Users,
    /// The command loads code into the process.
    Modules,
    /// The command stops or inspects the process, which other clusters of the tenant share.
    Shared,
    /// The command moves keys without the log.
    Keys,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Durable => "every acknowledged write is already durable",
            Self::Replication => "replicas follow the log, and the control plane places them",
            Self::Topology => "shards, slots and nodes are changed in the control plane",
            Self::Settings => "settings are changed in the control plane",
            Self::Users => {
                "this instance is not configured to use an ACL file, because every change of users is durable"
            }
            Self::Modules => "code is uploaded as a WASM plugin in the control plane",
            Self::Shared => "the process serves other clusters too",
            Self::Keys => "keys go from cluster to cluster by DUMP and RESTORE, or by a snapshot",
        })
    }
}
