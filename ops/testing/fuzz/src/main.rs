//! Runs libFuzzer on the target that `TENURE_FUZZ_TARGET` names. Started by `cargo xtask fuzz`, in the folder of that target.
//! Writes the seeds to `corpus` and the words to `dictionary` there, before libFuzzer reads them.
#![no_main]

use std::sync::LazyLock;
use std::{env, fs, io};

use tenure_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("TENURE_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|target| target.name == name);
    target.expect("TENURE_FUZZ_TARGET must name a target")
});

libfuzzer_sys::fuzz_target!(init: write_files().expect("the folder must be writable"), |input: &[u8]| TARGET.check(input));

fn write_files() -> io::Result<()> {
    fs::create_dir_all("corpus")?;
    for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        fs::write(format!("corpus/seed-{number}"), seed)?;
    }
    fs::write("dictionary", TARGET.dictionary())
}
