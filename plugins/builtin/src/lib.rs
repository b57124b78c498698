//! Plugins that come with Tenure. Their modules are generated text, so building this package needs no compiler for WebAssembly.

/// Plugin that comes with Tenure.
#[derive(Debug, Clone, Copy)]
pub struct BuiltIn {
    /// Name of the plugin, and of its source.
    pub name: &'static str,
    /// Version with which its module is generated. After a release, a change must raise it, because tenants keep their copy of a version.
    pub version: &'static str,
    /// Module in the text format.
    pub text: &'static str,
}

/// All built-in plugins, by name.
pub const ALL: [BuiltIn; 3] = [
    BuiltIn {
        name: "bloom",
        version: "1.0.0",
        text: include_str!("../generated/bloom.wat"),
    },
    BuiltIn {
        name: "lock",
        version: "1.0.0",
        text: include_str!("../generated/lock.wat"),
    },
    BuiltIn {
        name: "throttle",
        version: "1.0.0",
        text: include_str!("../generated/throttle.wat"),
    },
];

impl BuiltIn {
    /// Assembles the module. The result is empty if the text is invalid, which tests detect.
    pub fn module(&self) -> Vec<u8> {
        wat::parse_str(self.text).unwrap_or_default()
    }
}
