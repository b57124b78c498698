//! Dashboards in the format of Grafana 10 and 11. Options with default values are left out.

use serde_json::{Value, json};

use crate::dashboard::{Dashboard, Kind, Panel, Placed, Query, Unit};

/// Columns of tables that link to another dashboard, and its URL.
const LINKS: [(&str, &str); 3] = [
    ("tenant", "tenure-cluster?var-tenant=${__data.fields.tenant}"),
    (
        "cluster",
        "tenure-cluster?var-tenant=${__data.fields.tenant}&var-cluster=${__data.fields.cluster}",
    ),
    ("instance", "tenure-node?var-instance=${__data.fields.instance}"),
];
/// Maximum length of a line of JSON, unless a single value is longer.
const LINE: usize = 140;

impl Dashboard {
    /// Name of the dashboard's file in `ops/observe/grafana`.
    pub fn file_name(&self) -> String {
        format!("{}.json", self.uid)
    }

    /// Content of that file.
    pub fn json(&self) -> String {
        let label = "data source";
        let mut variables =
            vec![json!({ "type": "datasource", "name": "datasource", "label": label, "query": "prometheus" })];
        let mut wider = String::new();
        for (name, metric) in self.variables {
            let values = self.promql(&format!("label_values({metric}{wider}, {name})"));
            wider = format!("{{..{name}}}");
            variables.push(json!({
                "type": "query", "name": name, "datasource": data_source(),
                "query": { "query": values, "refId": name }, "refresh": 2, "sort": 1,
                "multi": true, "includeAll": true, "allValue": ".*", "current": { "text": ["All"], "value": ["$__all"] },
            }));
        }
        let panels = self.layout().into_iter().zip(1..);
        let panels: Vec<Value> = panels.map(|(placed, id)| self.panel(&placed, id)).collect();
        let dashboard = json!({
            "uid": self.uid, "title": self.title, "tags": ["tenure"], "schemaVersion": 39, "graphTooltip": 1,
            "time": { "from": "now-1h", "to": "now" }, "refresh": "30s",
            "links": [{ "type": "dashboards", "tags": ["tenure"], "title": "Tenure", "keepTime": true, "includeVars": true }],
            "templating": { "list": variables },
            "panels": panels,
        });
        let mut text = String::new();
        print(&dashboard, 0, &mut text);
        text + "\n"
    }

    fn panel(&self, placed: &Placed, id: usize) -> Value {
        let place = json!({ "x": placed.x, "y": placed.y, "w": placed.width, "h": placed.height });
        let Some(panel) = placed.panel else {
            return json!({ "type": "row", "id": id, "title": placed.title, "gridPos": place, "panels": [] });
        };
        let tooltip = json!({ "tooltip": { "mode": "multi", "sort": "desc" } });
        let stacking = json!({ "mode": "normal", "group": "A" });
        let (kind, unit, style, options) = match panel.kind {
            Kind::Stat(unit) => ("stat", unit, json!({}), json!({ "graphMode": "none" })),
            Kind::Lines(unit) => ("timeseries", unit, json!({ "showPoints": "never" }), tooltip),
            Kind::Stack(unit) => {
                let style = json!({ "showPoints": "never", "fillOpacity": 40, "stacking": stacking });
                ("timeseries", unit, style, tooltip)
            }
            Kind::Table(units) => ("table", units[0], json!({}), json!({})),
        };
        // Without thresholds, Grafana shows numbers above 80 in red.
        let steps = panel.colors.map_or(vec![(f64::NEG_INFINITY, "text")], Vec::from);
        let steps = steps
            .iter()
            .map(|(from, color)| json!({ "value": from, "color": color }));
        let steps = json!({ "mode": "absolute", "steps": steps.collect::<Value>() });
        let queries = panel.queries.iter().zip('A'..);
        let target = |((legend, promql), id): (&Query, char)| json!({ "refId": id, "expr": self.promql(promql), "legendFormat": legend });
        let mut json = json!({
            "type": kind, "id": id, "title": panel.title, "description": panel.description, "gridPos": place,
            "datasource": data_source(), "targets": queries.map(target).collect::<Value>(), "options": options,
            "fieldConfig": { "defaults": { "unit": name(unit), "min": 0, "custom": style, "thresholds": steps }, "overrides": [] },
        });
        if panel.may_be_empty {
            json["fieldConfig"]["defaults"]["noValue"] = "None".into();
        }
        if let Kind::Table(units) = panel.kind {
            make_table(&mut json, panel, units);
        }
        json
    }
}

fn data_source() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

/// Adds the transformations that merge the results into one table, and the names, units and links of its columns.
fn make_table(json: &mut Value, panel: &Panel, units: &[Unit]) {
    // Grafana names a column of values after its query, unless there is only one.
    let mut names = json!({ "Value": panel.queries[0].0 });
    let mut overrides = Vec::new();
    let mut set = |column: &str, id: &str, value: Value| {
        let matcher = json!({ "id": "byName", "options": column });
        overrides.push(json!({ "matcher": matcher, "properties": [{ "id": id, "value": value }] }));
    };
    for (number, (column, _)) in panel.queries.iter().enumerate() {
        let target = &mut json["targets"][number];
        target["format"] = json!("table");
        target["instant"] = json!(true);
        names[format!("Value #{}", target["refId"].as_str().unwrap_or_default())] = json!(column);
        set(column, "unit", json!(name(units[number])));
    }
    for (column, to) in LINKS.iter().filter(|(column, _)| panel.queries[0].1.contains(column)) {
        let url = format!("/d/{to}&${{__url_time_range}}");
        set(
            column,
            "links",
            json!([{ "title": format!("Show this {column}"), "url": url }]),
        );
    }
    json["fieldConfig"]["overrides"] = json!(overrides);
    let organize = json!({ "excludeByName": { "Time": true }, "renameByName": names });
    json["transformations"] = json!([{ "id": "merge", "options": {} }, { "id": "organize", "options": organize }]);
}

/// Name of a unit in Grafana.
fn name(unit: Unit) -> &'static str {
    match unit {
        Unit::Count => "short",
        Unit::PerSecond => "ops",
        Unit::Seconds => "s",
        Unit::Bytes => "bytes",
        Unit::BytesPerSecond => "binBps",
        Unit::Share => "percentunit",
        Unit::YesNo => "bool_yes_no",
    }
}

/// Formats JSON with as many values per line as fit, so that a panel takes few lines.
fn print(value: &Value, indent: usize, text: &mut String) {
    let line = value.to_string();
    let parts: Vec<(String, &Value)> = match value {
        Value::Array(values) => values.iter().map(|value| (String::new(), value)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| (format!("\"{name}\":"), value))
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    };
    if parts.is_empty() || indent + line.len() <= LINE {
        *text += &line;
        return;
    }
    let mut used = indent;
    for (number, (name, value)) in parts.iter().enumerate() {
        *text += if number == 0 { &line[..1] } else { "," };
        let length = name.len() + value.to_string().len() + 1;
        if number > 0 && used + length > LINE {
            *text += &format!("\n{}", " ".repeat(indent + 1));
            used = indent;
        }
        *text += name;
        print(value, indent + 1, text);
        used += length;
    }
    *text += &line[line.len() - 1..];
}
