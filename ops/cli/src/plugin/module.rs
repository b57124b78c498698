//! Module that a path on the command line stands for: that of a project, a file, or a text that is assembled here.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use anyhow::{Context, anyhow};
use tenure_plugin_abi::{MODULE_BYTES_MAX, Unfit};
use tenure_plugin_host::{inspect, with_manifest};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::printable::printable_lines;

use super::build;

/// File with the manifest of a module whose compiler writes none.
pub(super) const MANIFEST_FILE: &str = "plugin.json";

/// First bytes of every module.
const MAGIC: &[u8] = b"\0asm";
/// Maximum size of a text module.
const TEXT_BYTES_MAX: u64 = 64 << 20;

/// Returns the module at a path. A project is built first.
pub(super) fn module_in(path: &Path) -> Result<Vec<u8>, Failure> {
    if path.is_dir() {
        return Ok(build::build(path)?.module);
    }
    let module = completed(assembled(read(path)?, path)?, &path.with_file_name(MANIFEST_FILE))?;
    if module.len() > MODULE_BYTES_MAX {
        let error = anyhow!(
            "{} has {} bytes, but a module can have at most {MODULE_BYTES_MAX}",
            path.display(),
            module.len()
        );
        return Err(Failure::usage(
            error,
            "strip its debug sections, for example with wasm-strip",
        ));
    }
    Ok(module)
}

/// Adds the manifest in a file, if that exists and the module has none.
pub(super) fn completed(module: Vec<u8>, manifest: &Path) -> Result<Vec<u8>, Failure> {
    match fs::read(manifest) {
        Ok(manifest) if inspect(&module) == Err(Unfit::NoManifest) => with_manifest(&module, &manifest).map_err(unfit),
        Ok(_) | Err(_) => Ok(module),
    }
}

/// Returns the failure for a module that no node would run.
pub(super) fn unfit(reason: Unfit) -> Failure {
    let hint = match &reason {
        Unfit::NoManifest => {
            "a plugin in Rust needs a #[command] or a #[policy]; in other languages it needs plugin.json"
        }
        Unfit::UnknownImport { module, .. } if module.contains("wbindgen") || module.contains("wbg") => {
            "a dependency needs JavaScript: turn off its feature js or wasm-bindgen, or its default features"
        }
        Unfit::Manifest(_)
        | Unfit::TooLarge { .. }
        | Unfit::Invalid { .. }
        | Unfit::UnknownImport { .. }
        | Unfit::Export { .. }
        | Unfit::OverLimit { .. }
        | Unfit::DoesNotStart { .. } => "correct the plugin: see use/plugins.md in the book",
    };
    Failure::usage(reason, hint)
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(TEXT_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>(bytes)
    };
    let read = read().with_context(|| format!("could not read {}", path.display()));
    read.or_hint("use the folder of a project, or the file of a module, .wasm or .wat")
}

fn assembled(bytes: Vec<u8>, path: &Path) -> Result<Vec<u8>, Failure> {
    if bytes.starts_with(MAGIC) {
        return Ok(bytes);
    }
    if path.extension().is_none_or(|extension| extension != "wat") {
        let error = anyhow!("{} is not a WebAssembly module", path.display());
        return Err(Failure::usage(
            error,
            "build a core module, not a component; a text module needs the extension .wat",
        ));
    }
    let text = String::from_utf8(bytes).with_context(|| format!("{} is not a text file", path.display()));
    let text = text.or_hint("a .wat file must be text in UTF-8")?;
    wat::parse_str(&text).map_err(|mut error| {
        error.set_path(path);
        Failure::usage(
            anyhow!("{}", printable_lines(&error.to_string())),
            "correct the text at the position shown above",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(name: &str, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        module_in(&path).map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_binary_module_is_sent_unchanged_and_a_text_module_is_assembled() {
        let module = written("a.wat", b"(module)").unwrap();
        assert_eq!(module, b"\0asm\x01\0\0\0");
        assert_eq!(written("a.wasm", &module).unwrap(), module);
        assert_eq!(written("a", &module).unwrap(), module);
    }

    #[test]
    fn an_invalid_module_is_not_sent() {
        for (name, bytes, message) in [
            ("a.wasm", &b"(module)"[..], "is not a WebAssembly module"),
            ("a.wasm", b"", "is not a WebAssembly module"),
            ("a.wat", b"\xff\xfe", "is not a text file"),
            ("a.wat", b"(module\n (func $a (call $b)))", "a.wat:2:"),
        ] {
            let failure = written(name, bytes).unwrap_err();
            assert!(failure.contains(message) && failure.contains("\nhint: "), "{failure}");
        }
        let large = [b"\0asm\x01\0\0\0", &vec![0; MODULE_BYTES_MAX][..]].concat();
        assert!(
            written("a.wasm", &large)
                .unwrap_err()
                .contains("but a module can have at most 4194304")
        );
        let missing = module_in(Path::new("/no/such.wasm")).unwrap_err().to_string();
        assert!(
            missing.starts_with("error: could not read /no/such.wasm: "),
            "{missing}"
        );
    }
}
