//! First line of a script: `#!lua flags=no-writes,allow-oom`.

/// Properties that a script or function declares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flags {
    /// Whether the script declares any: then it must declare all that apply. Other scripts may do anything, and each of
    /// their commands is checked when it runs.
    pub is_strict: bool,
    /// Whether the script never writes.
    pub no_writes: bool,
    /// Whether the script may run although the memory is full.
    pub allow_oom: bool,
    /// Whether the script may run where data may be old.
    pub allow_stale: bool,
    /// Whether the script refuses to run on a cluster.
    pub no_cluster: bool,
    /// Whether the script may access keys of different slots.
    pub allow_cross_slot_keys: bool,
}

impl Flags {
    /// Flags of a script without a first line that declares some.
    pub const UNDECLARED: Self = Self {
        is_strict: false,
        ..Self::NONE
    };

    const NONE: Self = Self {
        is_strict: true,
        no_writes: false,
        allow_oom: false,
        allow_stale: false,
        no_cluster: false,
        allow_cross_slot_keys: false,
    };

    /// Reads the names of flags. Returns the first unknown name as the error.
    pub(crate) fn parse<'n>(names: impl IntoIterator<Item = &'n str>) -> Result<Self, &'n str> {
        let mut flags = Self::NONE;
        for name in names {
            match name {
                "no-writes" => flags.no_writes = true,
                "allow-oom" => flags.allow_oom = true,
                "allow-stale" => flags.allow_stale = true,
                "no-cluster" => flags.no_cluster = true,
                "allow-cross-slot-keys" => flags.allow_cross_slot_keys = true,
                unknown => return Err(unknown),
            }
        }
        Ok(flags)
    }

    /// Returns the names of the flags that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let flags = [
            (self.no_writes, "no-writes"),
            (self.allow_oom, "allow-oom"),
            (self.allow_stale, "allow-stale"),
            (self.no_cluster, "no-cluster"),
            (self.allow_cross_slot_keys, "allow-cross-slot-keys"),
        ];
        flags.into_iter().filter_map(|(is_set, name)| is_set.then_some(name))
    }
}

/// Error in the first line of a script. The texts are those of Redis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum HeaderError {
    #[error("Invalid script shebang")]
    Endless,
    #[error("Unexpected engine in script shebang: {engine}")]
    Engine { engine: String },
    #[error("Unexpected flag in script shebang: {flag}")]
    Flag { flag: String },
    #[error("Unknown lua shebang option: {option}")]
    Option { option: String },
}

/// Splits a script into its flags and its code. The code begins with the end of the first line, so that the numbers of
/// lines stay the same.
pub(crate) fn split(script: &[u8]) -> Result<(Flags, &[u8]), HeaderError> {
    if !script.starts_with(b"#!") {
        return Ok((Flags::UNDECLARED, script));
    }
    let end = script
        .iter()
        .position(|byte| *byte == b'\n')
        .ok_or(HeaderError::Endless)?;
    let (line, code) = script.split_at(end);
    let line = String::from_utf8_lossy(line);
    let mut words = line.split_ascii_whitespace();
    let engine = words.next().unwrap_or_default();
    if engine != "#!lua" {
        let engine = engine.to_owned();
        return Err(HeaderError::Engine { engine });
    }
    let mut names = Vec::new();
    for word in words {
        let flags = word.strip_prefix("flags=").ok_or_else(|| HeaderError::Option {
            option: word.to_owned(),
        })?;
        names.extend(flags.split(',').filter(|name| !name.is_empty()));
    }
    let flags = Flags::parse(names).map_err(|flag| HeaderError::Flag { flag: flag.to_owned() })?;
    Ok((flags, code))
}
