//! Compiled functions of a shard's libraries.
//! Guarantees that they depend only on the libraries, not on the order in which these were changed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use tenure_engine::{CommandError, Libraries};
use tenure_scripts::{Interpreter, Script, ScriptError};
use tracing::warn;

use super::LoadError;

/// Maximum number of functions of a shard. The limit of the interpreter doesn't count all of their memory.
const FUNCTIONS_MAX: usize = 10_000;

/// Compiled functions of all libraries. A clone is cheap, and is copied when it changes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Functions(Rc<Compiled>);

#[derive(Debug, Clone, Default)]
struct Compiled {
    libraries: BTreeMap<Box<[u8]>, Rc<Library>>,
    /// Functions by their names in lower case.
    by_name: BTreeMap<Vec<u8>, Script>,
}

#[derive(Debug)]
struct Library {
    /// SHA-1 of the code.
    sha: String,
    functions: Vec<Script>,
}

impl Functions {
    /// Compiles the libraries that are new or have changed, and drops all others.
    pub(super) fn update(&mut self, interpreter: &Interpreter, libraries: &Libraries) -> Result<(), LoadError> {
        // All old versions go first, because a function may have moved to another library.
        for (name, library) in &self.clone().0.libraries {
            if libraries
                .get(name)
                .is_none_or(|code| Interpreter::name(code) != library.sha)
            {
                self.remove(name);
            }
        }
        let begun = Instant::now();
        for (name, code) in libraries.iter() {
            if self.0.libraries.contains_key(name) {
                continue;
            }
            let added = self.add(interpreter, name, code, begun);
            let name = String::from_utf8_lossy(name).into_owned();
            if let Err(LoadError::Script(ScriptError::Stopped(because))) = added {
                return Err(LoadError::LibraryNotLoaded { name, because });
            } else if let Err(error) = added {
                // An imported file can contain libraries that were never compiled here.
                warn!(library = name, %error, "a stored library can't be loaded");
            }
        }
        Ok(())
    }

    /// Compiles a library. Fails if there is another function of the same name. `begun`: the time at which the request began to load
    /// libraries.
    pub(crate) fn add(
        &mut self,
        interpreter: &Interpreter,
        name: &[u8],
        code: &[u8],
        begun: Instant,
    ) -> Result<(), LoadError> {
        let engine = Libraries::parse_header(code).map_err(CommandError::from)?.engine;
        if !engine.eq_ignore_ascii_case(b"lua") {
            let engine = String::from_utf8_lossy(engine).into_owned();
            return Err(LoadError::EngineNotFound { engine });
        }
        let functions = interpreter.load_library(code, begun)?;
        if functions.is_empty() {
            return Err(LoadError::NoFunctions);
        }
        if self.len() + functions.len() > FUNCTIONS_MAX {
            return Err(LoadError::TooManyFunctions { max: FUNCTIONS_MAX });
        }
        if let Some(known) = functions
            .iter()
            .find(|function| self.get(function.name.as_bytes()).is_some())
        {
            let name = known.name.to_string();
            return Err(LoadError::FunctionExists { name });
        }
        let compiled = Rc::make_mut(&mut self.0);
        let named = |function: &Script| (key(function), function.clone());
        compiled.by_name.extend(functions.iter().map(named));
        let sha = Interpreter::name(code);
        compiled
            .libraries
            .insert(name.into(), Rc::new(Library { sha, functions }));
        Ok(())
    }

    /// Removes a library, if there is one.
    pub(crate) fn remove(&mut self, name: &[u8]) {
        let compiled = Rc::make_mut(&mut self.0);
        if let Some(library) = compiled.libraries.remove(name) {
            for function in &library.functions {
                compiled.by_name.remove(&key(function));
            }
        }
    }

    /// Returns a function by name, ignoring case.
    pub(crate) fn get(&self, name: &[u8]) -> Option<&Script> {
        self.0.by_name.get(&name.to_ascii_lowercase())
    }

    /// Returns the functions of a library.
    pub(crate) fn of(&self, library: &[u8]) -> &[Script] {
        self.0.libraries.get(library).map_or(&[], |library| &library.functions)
    }

    pub(super) fn len(&self) -> usize {
        self.0.by_name.len()
    }
}

fn key(function: &Script) -> Vec<u8> {
    function.name.as_bytes().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use tenure_engine::{Image, ImageOptions, MetadataChange};
    use tenure_scripts::Options;

    use super::*;

    fn interpreter() -> Interpreter {
        let (memory_bytes_max, version) = (16 << 20, "7.2.4");
        Interpreter::new(Options {
            memory_bytes_max,
            shared_memory: None,
            version,
            compiler: &crate::testing::compiler(),
        })
        .unwrap()
    }

    /// Returns an image with libraries. Each has a name, and a function for each letter.
    fn image(libraries: &[(&str, &str)]) -> Image {
        let mut image = Image::new(ImageOptions::unlimited(1, 1 << 20));
        for (name, letters) in libraries {
            let code = format!(
                "#!lua name={name}\nlocal large = ('x'):rep(2^20) for f in ('{letters}'):gmatch('.') do redis.register_function(f, type) end"
            );
            let (name, code) = (name.as_bytes(), code.as_bytes());
            image.write_metadata(MetadataChange::SetLibrary { name, code }).unwrap();
        }
        image
    }

    #[test]
    fn a_function_can_move_to_another_library() {
        let (interpreter, mut functions) = (interpreter(), Functions::default());
        for libraries in [[("a", "f"), ("b", "g")], [("a", "fg"), ("b", "h")]] {
            functions
                .update(&interpreter, &image(&libraries).metadata().libraries)
                .unwrap();
        }
        assert_eq!((functions.of(b"a").len(), functions.of(b"b").len()), (2, 1));
    }

    #[test]
    fn the_number_of_functions_is_limited() {
        let code = b"#!lua name=x\nfor i = 1, 10 do redis.register_function('f' .. i, type) end";
        let (interpreter, mut functions) = (interpreter(), Functions::default());
        let script = interpreter.compile("", b"").unwrap();
        let others = (5..FUNCTIONS_MAX).map(|number| (number.to_string().into_bytes(), script.clone()));
        Rc::make_mut(&mut functions.0).by_name.extend(others);
        let added = functions.add(&interpreter, b"x", code, Instant::now());
        assert_eq!(added, Err(LoadError::TooManyFunctions { max: FUNCTIONS_MAX }));
    }

    #[test]
    fn a_library_that_exceeds_a_limit_is_an_error_and_is_loaded_later() {
        let (interpreter, mut functions, image) = (interpreter(), Functions::default(), image(&[("a", "f")]));
        interpreter.limit_memory(1 << 19);
        let failed = functions.update(&interpreter, &image.metadata().libraries);
        assert!(matches!(failed, Err(LoadError::LibraryNotLoaded { .. })), "{failed:?}");
        interpreter.limit_memory(16 << 20);
        functions.update(&interpreter, &image.metadata().libraries).unwrap();
        assert!(functions.get(b"F").is_some());
    }
}
