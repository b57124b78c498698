//! Changes of a module before it is pushed. For the command line: a node runs a module only as it was pushed.

use tenure_plugin_abi::{MANIFEST_SECTION, MODULE_BYTES_MAX, Unfit};
use wasmparser::{DataKind, DataSectionReader, Operator, Parser, Payload};

use crate::inspect::invalid;

/// Ids of sections.
const CUSTOM: u8 = 0;
const DATA: u8 = 11;

/// Start of a data section with one active segment, which `i32.const 0` places at address 0.
const ONE_SEGMENT: [u8; 5] = [1, 0, 0x41, 0, 0x0b];

/// Returns a module with this manifest, in place of the one that it has, if any.
pub fn with_manifest(wasm: &[u8], manifest: &[u8]) -> Result<Vec<u8>, Unfit> {
    let is_manifest =
        |payload: &Payload<'_>| matches!(payload, Payload::CustomSection(custom) if custom.name() == MANIFEST_SECTION);
    let without = with_sections(wasm, |payload| is_manifest(payload).then(Vec::new))?;
    Ok([
        without,
        section(CUSTOM, &[&with_length(MANIFEST_SECTION.as_bytes()), manifest].concat()),
    ]
    .concat())
}

/// Returns a module with one data segment in place of many, if that is possible. The linker of Go writes tens of thousands, and wasmtime
/// compiles code for each: that takes most of the time, and 700 MB.
pub fn with_joined_data(wasm: &[u8]) -> Result<Vec<u8>, Unfit> {
    // Only a module that declares their number can refer to segments.
    let mut are_numbered = false;
    with_sections(wasm, |payload| {
        are_numbered |= matches!(payload, Payload::DataCountSection { .. });
        let Payload::DataSection(segments) = payload else {
            return None;
        };
        let memory = initial_memory(segments.clone()).filter(|_| !are_numbered)?;
        Some(section(DATA, &[&ONE_SEGMENT[..], &with_length(&memory)].concat()))
    })
}

/// Returns the bytes that segments write, from address 0. `None` if an address isn't a constant, or is too high for one module.
fn initial_memory(segments: DataSectionReader<'_>) -> Option<Vec<u8>> {
    let mut memory = Vec::new();
    for segment in segments {
        let segment = segment.ok()?;
        let DataKind::Active {
            memory_index: 0,
            offset_expr,
        } = segment.kind
        else {
            return None;
        };
        let mut operators = offset_expr.get_operators_reader();
        let (Operator::I32Const { value }, Operator::End) = (operators.read().ok()?, operators.read().ok()?) else {
            return None;
        };
        let start = usize::try_from(value).ok().filter(|start| *start < MODULE_BYTES_MAX)?;
        let end = start + segment.data.len();
        memory.resize(memory.len().max(end), 0);
        memory[start..end].copy_from_slice(segment.data);
    }
    Some(memory)
}

/// Copies a module, with other bytes in place of the sections for which `replace` returns some.
fn with_sections(wasm: &[u8], mut replace: impl FnMut(&Payload<'_>) -> Option<Vec<u8>>) -> Result<Vec<u8>, Unfit> {
    let (mut module, mut end) = (Vec::new(), 0);
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.map_err(invalid)?;
        let range = if let Payload::Version { range, .. } = &payload {
            Some(range.clone())
        } else {
            payload.as_section().map(|(_, range)| range)
        };
        let Some(range) = range else { continue };
        let next = usize::try_from(range.end).unwrap_or(usize::MAX);
        // The header of a section is between the end of the previous one and its content.
        let own = wasm.get(std::mem::replace(&mut end, next)..next).unwrap_or_default();
        module.extend_from_slice(replace(&payload).as_deref().unwrap_or(own));
    }
    Ok(module)
}

fn section(id: u8, content: &[u8]) -> Vec<u8> {
    [vec![id], with_length(content)].concat()
}

/// Returns the bytes after their number in LEB128.
fn with_length(bytes: &[u8]) -> Vec<u8> {
    let (mut encoded, mut rest) = (Vec::new(), bytes.len());
    while rest >= 0x80 {
        encoded.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    [&encoded, &rest.to_le_bytes()[..1], bytes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_joined_unless_code_refers_to_them() {
        let module = |fields: &str| wat::parse_str(format!("(module (memory 1) {fields})")).unwrap();
        let segments = r#"(data (i32.const 4) "cd") (data (i32.const 1) "a") (data (i32.const 5) "e")"#;
        assert_eq!(
            with_joined_data(&module(segments)),
            Ok(module(r#"(data (i32.const 0) "\00a\00\00ce")"#))
        );
        for other in [
            "(func (data.drop 1))",
            r#"(data "passive")"#,
            r#"(data (i32.const -1) "high")"#,
        ] {
            let kept = module(&format!("{segments} {other}"));
            assert_eq!(with_joined_data(&kept).as_ref(), Ok(&kept), "{other}");
        }
    }
}
