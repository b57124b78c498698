//! Errors when a script or a library is looked up or compiled, with the texts that clients receive.

/// Reason why a script or a library isn't available.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Command(#[from] tenure_engine::CommandError),
    #[error(transparent)]
    Script(#[from] tenure_scripts::ScriptError),
    #[error("{because}. The library '{name}' could not be loaded: try again, or delete it")]
    LibraryNotLoaded {
        name: String,
        because: tenure_scripts::Stopped,
    },
    #[error("ERR Function {name} already exists")]
    FunctionExists { name: String },
    #[error("ERR a shard can have at most {max} functions")]
    TooManyFunctions { max: usize },
    #[error("ERR No functions registered")]
    NoFunctions,
    #[error("ERR Engine '{engine}' not found")]
    EngineNotFound { engine: String },
    #[error("NOSCRIPT No matching script. Please use EVAL.")]
    NoScript,
}
