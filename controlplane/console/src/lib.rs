//! The console: pages that run in the browser, as a client of the REST API. So it has the roles, the limits and the audit log of that API,
//! and no rules of its own. The files in `web` are served as they are: nothing is built. `README.md` explains them.

/// A file of the console.
#[derive(Debug)]
pub struct File {
    /// Path below `/console/`.
    pub path: &'static str,
    /// Content.
    pub text: &'static str,
}

macro_rules! file {
    ($path:literal) => {
        File {
            path: $path,
            text: include_str!(concat!("../web/", $path)),
        }
    };
}

/// The document of all pages.
pub const INDEX: File = file!("index.html");

/// All files.
pub const FILES: &[File] = &[
    INDEX,
    file!("action.js"),
    file!("api.js"),
    file!("app.js"),
    file!("chart.js"),
    file!("format.js"),
    file!("icon.svg"),
    file!("pages/activity.js"),
    file!("pages/cluster.js"),
    file!("pages/clusters.js"),
    file!("pages/connect.js"),
    file!("pages/data.js"),
    file!("pages/insights.js"),
    file!("pages/overview.js"),
    file!("pages/platform.js"),
    file!("pages/plugins.js"),
    file!("pages/restore.js"),
    file!("pages/settings.js"),
    file!("pages/sign-in.js"),
    file!("pages/tenants.js"),
    file!("pages/users.js"),
    file!("redis.js"),
    file!("state.js"),
    file!("style.css"),
    file!("ui.js"),
    file!("vendor/lit-html.js"),
    file!("vendor/pico.css"),
    file!("vendor/uplot.css"),
    file!("vendor/uplot.js"),
];

impl File {
    /// Returns the value of `Content-Type`.
    pub fn media_type(&self) -> &'static str {
        match self.path.rsplit('.').next() {
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some(_) | None => "text/html; charset=utf-8",
        }
    }
}
