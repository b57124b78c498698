//! schemathesis sends requests that it generates from the OpenAPI document to a real platform, and compares the responses with it.

use std::path::Path;
use std::process::Command;

use crate::support::platform::Dev;

const VERSION: &str = "schemathesis==4.32.5";

fn run(command: &mut Command) {
    assert!(
        command.status().unwrap().success(),
        "{:?} failed",
        command.get_program()
    );
}

#[tokio::test]
#[ignore = "takes minutes, and installs schemathesis from PyPI; `cargo xtask soak` runs it"]
async fn schemathesis_finds_nothing() {
    let venv = Path::new(env!("CARGO_TARGET_TMPDIR")).join(VERSION.replace("==", "-"));
    run(Command::new("python3").args(["-m", "venv"]).arg(&venv));
    run(Command::new(venv.join("bin/pip")).args(["install", "--quiet", VERSION]));
    let settings = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/schemathesis");
    let names = format!("--config-file={}", settings.join("names.toml").display());
    for (config, phases) in [(Some(names), "examples,coverage,fuzzing"), (None, "stateful")] {
        let dev = Dev::start(&[]).await;
        let [url, token, ca] =
            ["url", "token", "ca"].map(|key| dev.contract()["api"][key].as_str().unwrap().to_owned());
        run(Command::new(venv.join("bin/schemathesis"))
            .args(config)
            .args([
                "run",
                &format!("{url}/openapi.json"),
                "--checks=all",
                "--rate-limit=40/s",
                // A change of users waits up to 12 s for nodes that other requests have revoked. The default is 10 s.
                "--request-timeout=15",
                "--phases",
                phases,
            ])
            .args([
                "--continue-on-failure",
                "--tls-verify",
                &ca,
                "--header",
                &format!("Authorization: Bearer {token}"),
            ])
            .envs([("SCHEMATHESIS_HOOKS", "hooks"), ("PYTHONDONTWRITEBYTECODE", "1")])
            .env("PYTHONPATH", &settings)
            .current_dir(dev.folder()));
    }
}
