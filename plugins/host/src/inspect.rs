//! Checks of a module before it is compiled.
//! A module passes if it has one manifest, imports only existing functions, and is within the limits on everything that
//! makes compilation expensive: bytes, functions, code and locals per function, tables. wasmtime then checks that it is
//! valid WebAssembly.

use tenure_plugin_abi::{
    COMMAND_INTERFACE, COMMAND_INTERFACE_1_1, MANIFEST_SECTION, MODULE_BYTES_MAX, Manifest, Unfit,
};
use wasmparser::{BinaryReaderError, Encoding, FunctionBody, Import, Parser, Payload, TypeRef};

use crate::imports;

/// Maximum number of functions in a module.
pub const FUNCTIONS_MAX: u64 = 20_000;

/// Maximum code size of a function in bytes. Compilation time grows faster than linearly with it.
pub const FUNCTION_BYTES_MAX: u64 = 512 << 10;

/// Maximum number of locals of a function.
pub const LOCALS_MAX: u64 = 5_000;

/// Maximum number of elements in a table.
pub const TABLE_ELEMENTS_MAX: u64 = 20_000;

/// Size of a page of WebAssembly memory in bytes.
const PAGE_BYTES: u64 = 64 << 10;

/// Checks the limits of a module without compiling it, and returns its manifest.
pub fn inspect(wasm: &[u8]) -> Result<Manifest, Unfit> {
    if wasm.len() > MODULE_BYTES_MAX {
        return Err(Unfit::TooLarge {
            bytes: wasm.len(),
            max: MODULE_BYTES_MAX,
        });
    }
    let mut facts = Facts::default();
    for payload in Parser::new(0).parse_all(wasm) {
        facts.add(&payload.map_err(invalid)?)?;
    }
    let manifest = Manifest::parse(facts.manifest.ok_or(Unfit::NoManifest)?)?;
    at_most(
        "bytes of initial memory",
        facts.memory_bytes,
        manifest.limits.memory_bytes,
    )?;
    Ok(manifest)
}

/// Facts collected while reading a module.
#[derive(Default)]
struct Facts<'a> {
    manifest: Option<&'a [u8]>,
    memory_bytes: u64,
}

impl<'a> Facts<'a> {
    fn add(&mut self, payload: &Payload<'a>) -> Result<(), Unfit> {
        #[allow(
            clippy::wildcard_enum_match_arm,
            reason = "wasmtime judges all other parts of a module"
        )]
        match payload {
            Payload::Version { encoding, .. } if *encoding != Encoding::Module => Err(Unfit::Invalid {
                reason: "it is a component, but plugins must be core modules".to_owned(),
            }),
            Payload::CustomSection(section) if section.name() == MANIFEST_SECTION => self.add_manifest(section.data()),
            Payload::ImportSection(section) => {
                let mut imports = section.clone().into_imports();
                imports.try_for_each(|import| check_import(&import.map_err(invalid)?))
            }
            Payload::FunctionSection(section) => at_most("functions", section.count().into(), FUNCTIONS_MAX),
            Payload::TableSection(section) => {
                let mut tables = section.clone().into_iter();
                tables.try_for_each(|table| {
                    at_most(
                        "elements in a table",
                        table.map_err(invalid)?.ty.initial,
                        TABLE_ELEMENTS_MAX,
                    )
                })
            }
            Payload::MemorySection(section) => {
                for memory in section.clone() {
                    let pages = memory.map_err(invalid)?.initial;
                    self.memory_bytes = self.memory_bytes.saturating_add(pages.saturating_mul(PAGE_BYTES));
                }
                Ok(())
            }
            Payload::CodeSectionEntry(body) => check_body(body),
            _ => Ok(()),
        }
    }

    fn add_manifest(&mut self, manifest: &'a [u8]) -> Result<(), Unfit> {
        if self.manifest.replace(manifest).is_some() {
            return Err(Unfit::Invalid {
                reason: format!("it has more than one custom section {MANIFEST_SECTION}"),
            });
        }
        Ok(())
    }
}

fn check_import(import: &Import<'_>) -> Result<(), Unfit> {
    let Import { module, name, ty } = *import;
    if matches!(ty, TypeRef::Func(_)) && imports::is_offered(module, name) {
        return Ok(());
    }
    let of_interface = module.strip_prefix("tenure_");
    let interfaces = format!("{COMMAND_INTERFACE}, {COMMAND_INTERFACE_1_1}");
    let offered = if [COMMAND_INTERFACE, COMMAND_INTERFACE_1_1, imports::WASI].contains(&module) {
        format!("the functions of {interfaces} and {}", imports::WASI)
    } else if of_interface.is_some() {
        format!("this version of Tenure supports {interfaces}, but the module needs another version")
    } else {
        format!("only {interfaces} and {}", imports::WASI)
    };
    Err(Unfit::UnknownImport {
        module: shown(module),
        name: shown(name),
        offered,
    })
}

/// Shortens and escapes a name for an error message.
fn shown(name: &str) -> String {
    const SHOWN_CHARS_MAX: usize = 64;
    name.chars()
        .take(SHOWN_CHARS_MAX)
        .flat_map(char::escape_debug)
        .collect()
}

fn check_body(body: &FunctionBody<'_>) -> Result<(), Unfit> {
    let range = body.range();
    let bytes = range.end.saturating_sub(range.start);
    at_most("bytes in one function", bytes, FUNCTION_BYTES_MAX)?;
    let mut locals = 0_u64;
    for group in body.get_locals_reader().map_err(invalid)? {
        let (count, _) = group.map_err(invalid)?;
        locals = locals.saturating_add(count.into());
    }
    at_most("locals in one function", locals, LOCALS_MAX)
}

pub(crate) fn at_most(what: &str, wants: u64, max: u64) -> Result<(), Unfit> {
    if wants <= max {
        return Ok(());
    }
    Err(Unfit::OverLimit {
        what: what.to_owned(),
        wants,
        max,
    })
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn invalid(error: BinaryReaderError) -> Unfit {
    Unfit::Invalid {
        reason: error.to_string(),
    }
}
