//! Queries Prometheus with curl. Independent of panels.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result};
use serde_json::Value;

/// Number of intervals between the points of a plot.
const STEPS: u64 = 100;

/// Address of Prometheus, and the time range of the queries.
pub(crate) struct Prometheus {
    url: String,
    /// Seconds since the Unix epoch.
    pub(crate) start: u64,
    step: u64,
}

/// One line of a plot, or one cell of a table.
pub(crate) struct Series {
    pub(crate) legend: String,
    pub(crate) labels: BTreeMap<String, String>,
    /// Values at equal intervals over the whole range; NaN if missing.
    pub(crate) values: Vec<f64>,
}

impl Prometheus {
    /// Creates a client for queries on the last `minutes`.
    pub(crate) fn new(url: &str, minutes: u64) -> Result<Self> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
        let step = (minutes * 60).div_ceil(STEPS);
        let (url, start) = (format!("{url}/api/v1"), now - step * STEPS);
        Ok(Self { url, start, step })
    }

    /// Runs a query. `path` is `query_range`, or `query` for the latest values in the order of the query.
    pub(crate) fn ask(&self, path: &str, promql: &str, legend: &str) -> Result<Vec<Series>> {
        let (start, step, end) = (self.start, self.step, self.start + self.step * STEPS);
        let mut curl = Command::new("curl");
        curl.args([
            "-sSG",
            &format!("{}/{path}", self.url),
            "--data-urlencode",
            &format!("query={promql}"),
        ]);
        let output = curl
            .args(["-d", &format!("start={start}&end={end}&step={step}&time={end}")])
            .output()?;
        let error = || format!("{promql}: {output:?}");
        let response: Value = serde_json::from_slice(&output.stdout).with_context(error)?;
        let found = response["data"]["result"].as_array().with_context(error)?;
        found.iter().map(|series| self.series(series, legend)).collect()
    }

    fn series(&self, json: &Value, legend: &str) -> Result<Series> {
        let labels: BTreeMap<String, String> = serde_json::from_value(json["metric"].clone())?;
        let fill = |text: String, (name, value): (&String, &String)| text.replace(&format!("{{{{{name}}}}}"), value);
        let legend = labels.iter().fold(legend.to_owned(), fill);
        let points = json
            .get("values")
            .cloned()
            .unwrap_or_else(|| Value::from(vec![json["value"].clone()]));
        let points: BTreeMap<u64, String> = serde_json::from_value::<Vec<_>>(points)?.into_iter().collect();
        let value = |number| points.get(&(self.start + number * self.step))?.parse().ok();
        let values = (0..=STEPS).map(|number| value(number).unwrap_or(f64::NAN)).collect();
        Ok(Series { legend, labels, values })
    }
}
