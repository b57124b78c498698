//! The console in a real Chromium, on a platform of real processes. The steps are in `tests/clients/console`.
//! Without Chromium, a message says so; with `CI=true`, the tests fail. `TENURE_CHROMIUM` names another path than `chromium`.

use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::stable_url::Libraries;
use crate::support::control_plane::{Plane, Shape};
use crate::support::skip;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cluster_is_created_used_changed_failed_over_and_restored_in_the_browser() {
    browse("journey").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_viewer_changes_nothing_a_tenant_sees_no_other_and_hostile_text_stays_text() {
    browse("hostile").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_page_is_accessible_light_and_dark_wide_and_narrow() {
    browse("pages").await;
}

#[test]
fn the_libraries_in_the_binary_are_those_of_npm() {
    let Some(libraries) = Libraries::find() else { return };
    let vendor = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../controlplane/console/web/vendor");
    for (ours, theirs) in [
        ("lit-html.js", "lit-html/lit-html.js"),
        ("pico.css", "@picocss/pico/css/pico.min.css"),
        ("uplot.css", "uplot/dist/uPlot.min.css"),
        ("uplot.js", "uplot/dist/uPlot.esm.js"),
    ] {
        let (ours, theirs) = (vendor.join(ours), libraries.0.join("node_modules").join(theirs));
        let is_same = fs::read(&ours).unwrap() == fs::read(&theirs).unwrap();
        assert!(is_same, "cp {} {}", theirs.display(), ours.display());
    }
}

/// Runs a script against a new platform.
async fn browse(script: &'static str) {
    let Some((libraries, chromium)) = Libraries::find().zip(chromium()) else {
        return;
    };
    let shape = Shape::default().with_snapshots_after(1 << 20);
    let plane = Plane::start(script, shape).await;
    let (api, ca) = (format!("https://{}", plane.control.api()), plane.control.authority());
    let mut node = libraries.command(Path::new("node"), &format!("console/{script}.js"), &api, ca);
    node.env("TENURE_CHROMIUM", chromium)
        .env("TENURE_PROGRAM", env!("CARGO_BIN_EXE_tenure"))
        .env("TENURE_TOKEN", plane.control.token().unwrap());
    assert!(node.status().await.unwrap().success());
}

fn chromium() -> Option<PathBuf> {
    let on_path = || {
        env::split_paths(&env::var_os("PATH")?)
            .map(|folder| folder.join("chromium"))
            .find(|path| path.exists())
    };
    let found = env::var_os("TENURE_CHROMIUM").map(PathBuf::from).or_else(on_path);
    found.or_else(|| skip("install Chromium, or set TENURE_CHROMIUM to its path"))
}
