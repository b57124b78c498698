//! Declaration of a dashboard: rows of panels, their queries and their layout.
//! Independent of Grafana's format.

/// Seconds per hour, for thresholds.
pub(crate) const HOUR: f64 = 3600.0;
/// Seconds per day, for thresholds.
pub(crate) const DAY: f64 = 24.0 * HOUR;

/// Dashboard.
#[derive(Debug, Clone, Copy)]
pub struct Dashboard {
    /// Identifier in URLs and file names.
    pub uid: &'static str,
    /// Name in lists.
    pub title: &'static str,
    /// Template variables. The selection of a variable limits the values of the next ones.
    pub variables: &'static [Variable],
    /// Rows from top to bottom.
    pub rows: &'static [Row],
}

/// Name of a label, and a metric that has all its values.
pub type Variable = (&'static str, &'static str);

/// Heading of a row, and its panels.
pub type Row = (&'static str, &'static [Panel]);

/// Legend, and PromQL with two shorthands. In the legend, `{{label}}` is replaced by the value of a label. In a table,
/// the legend is the heading of the column.
///
/// `{..shard}` selects series by all template variables up to `shard`; `[..]` is the range that Grafana chooses for
/// rates.
pub type Query = (&'static str, &'static str);

/// Panel with one number, a plot or a table.
#[derive(Debug, Clone, Copy)]
pub struct Panel {
    /// Type of the panel, and units of its values.
    pub kind: Kind,
    /// Heading.
    pub title: &'static str,
    /// One or more queries.
    pub queries: &'static [Query],
    /// Explanation of normal and of problematic values. May be empty.
    pub description: &'static str,
    /// Colours of a number, each with the lowest value to which it applies, in ascending order.
    pub colors: Option<[(f64, &'static str); 3]>,
    /// Whether the queries may return nothing on a healthy platform, such as queries for errors.
    pub may_be_empty: bool,
}

/// Type of a panel, with the units of its values.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// Latest value in large digits.
    Stat(Unit),
    /// Lines over time.
    Lines(Unit),
    /// Stacked areas over time.
    Stack(Unit),
    /// Latest values: a row for each set of labels, in the order of the first query, and a column for each query.
    Table(&'static [Unit]),
}

/// Unit of a value.
#[derive(Debug, Clone, Copy)]
pub enum Unit {
    /// Plain number.
    Count,
    /// Events per second.
    PerSecond,
    /// Time in seconds.
    Seconds,
    /// Size in bytes.
    Bytes,
    /// Bytes per second.
    BytesPerSecond,
    /// Fraction: 1 is 100 %. For processor time, 1 is one processor.
    Share,
    /// 1 is yes, 0 is no.
    YesNo,
}

/// Position of a panel or a row's heading in Grafana's grid, which has 24 columns.
#[derive(Debug, Clone, Copy)]
pub struct Placed {
    /// Title of the panel, or heading of the row.
    pub title: &'static str,
    /// Panel, or `None` for the heading of a row.
    pub panel: Option<&'static Panel>,
    /// Number of columns to the left.
    pub x: usize,
    /// Number of lines above.
    pub y: usize,
    /// Width in columns.
    pub width: usize,
    /// Height in lines.
    pub height: usize,
}

impl Dashboard {
    /// Computes the positions of all rows and panels. Neighbouring panels of the same size share the width.
    pub fn layout(&self) -> Vec<Placed> {
        let mut placed = Vec::new();
        let mut y = 0;
        for &(title, panels) in self.rows {
            placed.push(Placed {
                title,
                panel: None,
                x: 0,
                y,
                width: 24,
                height: 1,
            });
            y += 1;
            for group in panels.chunk_by(|one, next| one.kind.size() == next.kind.size()) {
                let (most, height) = group[0].kind.size();
                let lines = group.len().div_ceil(most);
                for line in group.chunks(group.len().div_ceil(lines)) {
                    for (number, panel) in line.iter().enumerate() {
                        let x = number * 24 / line.len();
                        let width = (number + 1) * 24 / line.len() - x;
                        placed.push(Placed {
                            title: panel.title,
                            panel: Some(panel),
                            x,
                            y,
                            width,
                            height,
                        });
                    }
                    y += height;
                }
            }
        }
        placed
    }

    /// Returns all queries as plain PromQL, with their panels. `values` are regular expressions for template variables.
    /// A variable without a value matches everything; `__rate_interval` defaults to one minute.
    pub fn queries(&self, values: &[(&str, &str)]) -> impl Iterator<Item = (&'static Panel, String)> {
        let panels = self.rows.iter().flat_map(|(_, panels)| *panels);
        panels.flat_map(move |panel| {
            panel
                .queries
                .iter()
                .map(move |query| (panel, self.plain(query, values)))
        })
    }

    /// Returns one query as plain PromQL, like [`Dashboard::queries`].
    pub fn plain(&self, (_, short): &Query, values: &[(&str, &str)]) -> String {
        let everything = self.variables.iter().map(|(name, _)| (*name, ".*"));
        let defaults = everything.chain([("__rate_interval", "1m")]);
        let fill = |text: String, (name, value): (&str, &str)| text.replace(&format!("${name}"), value);
        values.iter().copied().chain(defaults).fold(self.promql(short), fill)
    }

    /// Expands the shorthands of a query. Keeps template variables, which Grafana replaces.
    pub(crate) fn promql(&self, short: &str) -> String {
        let mut text = short.replace("[..]", "[$__rate_interval]");
        let mut selector = String::new();
        for (name, _) in self.variables {
            selector += &format!("{}{name}=~'${name}'", if selector.is_empty() { "" } else { "," });
            text = text.replace(&format!("{{..{name}"), &format!("{{{selector}"));
        }
        text
    }
}

impl Kind {
    /// Maximum number of panels side by side, and their height.
    fn size(self) -> (usize, usize) {
        match self {
            Self::Stat(_) => (6, 3),
            Self::Lines(_) | Self::Stack(_) => (3, 8),
            Self::Table(_) => (4, 6),
        }
    }
}

/// Creates a panel without description and colours.
pub(crate) const fn panel(kind: Kind, title: &'static str, queries: &'static [Query]) -> Panel {
    Panel {
        kind,
        title,
        queries,
        description: "",
        colors: None,
        may_be_empty: false,
    }
}

impl Panel {
    /// Sets the explanation.
    pub(crate) const fn note(self, description: &'static str) -> Self {
        Self { description, ..self }
    }

    /// Sets the thresholds of the colours orange and red. If `red` is lower, low values are bad.
    pub(crate) const fn limits(self, orange: f64, red: f64) -> Self {
        let colors = if red < orange {
            [(f64::NEG_INFINITY, "red"), (red, "orange"), (orange, "green")]
        } else {
            [(f64::NEG_INFINITY, "green"), (orange, "orange"), (red, "red")]
        };
        Self {
            colors: Some(colors),
            ..self
        }
    }

    /// Marks a panel that is empty while there are no problems.
    pub(crate) const fn may_be_empty(self) -> Self {
        Self {
            may_be_empty: true,
            ..self
        }
    }
}
