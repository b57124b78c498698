//! SVG of a dashboard, with the grid and colours of Grafana. Draws the given data and sends no requests.

use std::collections::BTreeMap;

use tenure_observe::{Dashboard, Kind, Panel, Placed, Unit};

use crate::prometheus::Series;
use crate::units;

/// Colours of lines, and of the areas below them.
#[rustfmt::skip]
const COLORS: [(&str, &str); 10] = [
    ("#73bf69", "#3c5b3b"), ("#f2cc0c", "#6f6116"), ("#5794f2", "#314a72"), ("#ff9830", "#744d24"), ("#f2495c", "#6f2d36"),
    ("#b877d9", "#574068"), ("#8ab8ff", "#455877"), ("#ffcb7d", "#746243"), ("#96d98d", "#4a6549"), ("#ca95e5", "#5e4c6d"),
];
const STYLE: &str = "text{font:12px Inter,Roboto,'Helvetica Neue',Arial,sans-serif;fill:#ccccdc}rect{fill:#181b1f;stroke:#25272c}
.head{font-size:16px}.dim{fill:#8e8e99;font-size:11px}.end{text-anchor:end}.mid{text-anchor:middle}.big{font-size:28px;text-anchor:middle}
.green{fill:#73bf69}.orange{fill:#ff9830}.red{fill:#f2495c}.line{fill:none;stroke-width:1.5}.grid{stroke:#2c2e33}";
/// Pixels of a cell of the grid, between panels, and above the first row.
const CELL: (usize, usize) = (60, 38);
const GAP: usize = 8;
const TOP: usize = 48;

/// SVG under construction.
pub(crate) struct Page {
    svg: String,
    start: u64,
    minutes: u64,
    height: usize,
}

impl Page {
    pub(crate) fn new(dashboard: &Dashboard, variables: &[(&str, &str)], start: u64, minutes: u64) -> Self {
        let mut page = Self {
            svg: String::new(),
            start,
            minutes,
            height: 0,
        };
        let variables: Vec<_> = variables
            .iter()
            .filter(|(name, _)| !name.starts_with("__"))
            .map(|(name, value)| format!("{name} {value}"))
            .collect();
        page.text(16, 30, "head", dashboard.title);
        page.text(240, 30, "", &variables.join(", "));
        page.text(24 * CELL.0, 30, "end dim", &format!("Last {minutes} minutes"));
        page
    }

    /// Draws a panel with the results of its queries, or the heading of a row.
    pub(crate) fn draw(&mut self, placed: &Placed, results: &[Vec<Series>]) {
        let (x, y) = (GAP + placed.x * CELL.0, TOP + placed.y * CELL.1);
        let (width, height) = (placed.width * CELL.0 - GAP, placed.height * CELL.1 - GAP);
        self.height = y + height + GAP;
        let Some(panel) = placed.panel else {
            return self.text(16, y + 25, "head", placed.title);
        };
        self.svg += &format!(
            "<svg x='{x}' y='{y}' width='{width}' height='{height}'><rect width='{width}' height='{height}' rx='3'/>"
        );
        self.text(10, 20, "", placed.title);
        let series: Vec<&Series> = results.iter().flatten().collect();
        match panel.kind {
            Kind::Stat(_) | Kind::Lines(_) | Kind::Stack(_) | Kind::Table(_) if series.is_empty() => {
                let text = if panel.may_be_empty { "None" } else { "No data" };
                self.text(width / 2, height / 2 + 8, "mid dim", text);
            }
            Kind::Stat(unit) => {
                let value = newest(series[0]);
                let colors = panel.colors.iter().flatten();
                let color = colors.rev().find(|(from, _)| value >= *from);
                let color = color.map_or("", |(_, color)| color);
                self.text(
                    width / 2,
                    height / 2 + 22,
                    &format!("big {color}"),
                    &units::print(unit, value),
                );
            }
            Kind::Lines(unit) => self.plot(unit, false, &series, width, height),
            Kind::Stack(unit) => self.plot(unit, true, &series, width, height),
            Kind::Table(units) => self.table(panel, units, results, width, height),
        }
        self.svg += "</svg>\n";
    }

    pub(crate) fn svg(&self) -> String {
        let (width, height, content) = (24 * CELL.0 + GAP, self.height, &self.svg);
        format!(
            "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {width} {height}' width='{width}' height='{height}'>\
             <style>{STYLE}</style><path fill='#111217' d='M0 0H{width}V{height}H0Z'/>\n{content}</svg>\n"
        )
    }

    fn text(&mut self, x: usize, y: usize, class: &str, text: &str) {
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        self.svg += &format!("<text x='{x}' y='{y}' class='{class}'>{text}</text>");
    }

    fn plot(&mut self, unit: Unit, stacked: bool, series: &[&Series], width: usize, height: usize) {
        // 1. Compute the values of the lines, and the scale of the y axis, which has four round steps.
        let mut lines: Vec<Vec<f64>> = series.iter().map(|series| series.values.clone()).collect();
        for upper in 1..lines.len() * usize::from(stacked) {
            let below = lines[upper - 1].clone();
            lines[upper]
                .iter_mut()
                .zip(below)
                .for_each(|(value, below)| *value = value.max(0.0) + below.max(0.0));
        }
        let highest = lines.iter().flatten().copied().fold(0.0, f64::max);
        let highest = if highest > 0.0 { highest } else { 1.0 };
        let (scale, _) = units::scale(unit, highest);
        let power = 10_f64.powf((highest / scale / 4.0).log10().floor()) * scale;
        let round = [1.0, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 7.5, 10.0].into_iter();
        let step = round
            .map(|round| round * power)
            .find(|step| step * 4.0 >= highest)
            .unwrap_or(highest);
        let step = if let Unit::Count = unit { step.ceil() } else { step };

        // 2. Draw the axes, and the legend in up to three rows.
        let (left, top) = (66, 36);
        let (plot_width, plot_height) = (width - left - 14, height - top - 70);
        for number in 0..=4 {
            let y = top + plot_height - plot_height * number / 4;
            self.svg += &format!("<path class='grid' d='M{left} {y}h{plot_width}'/>");
            self.text(left - 6, y + 4, "end dim", &units::print(unit, step * number as f64));
        }
        let every = self.minutes.div_ceil(5);
        for minute in (self.start / 60 + 1..=self.start / 60 + self.minutes).filter(|minute| minute % every == 0) {
            let time = format!("{:02}:{:02}", minute / 60 % 24, minute % 60);
            let thousandths = (minute * 60 - self.start) * 1000 / (self.minutes * 60);
            let x = left + usize::try_from(thousandths).unwrap_or(0) * plot_width / 1000;
            self.text(x, top + plot_height + 16, "mid dim", &time);
        }
        let (mut x, mut y) = (12, height - 38);
        for (series, (color, _)) in series.iter().zip(COLORS.iter().cycle()) {
            let length = 28 + series.legend.len() * 7;
            if x + length > width {
                (x, y) = (12, y + 16);
            }
            self.svg += &format!("<path d='M{x} {}h12' stroke='{color}' stroke-width='3'/>", y - 4);
            self.text(x + 17, y, "dim", &series.legend);
            x += length;
        }

        // 3. Draw the lines. The areas of a stack cover each other, so draw the highest first.
        self.svg += &format!("<svg x='{left}' y='{top}' width='{plot_width}' height='{plot_height}'>");
        for (number, line) in lines.iter().enumerate().rev() {
            let (stroke, fill) = COLORS[number % COLORS.len()];
            let to_y = |value: f64| (1.0 - value.max(0.0) / step / 4.0) * plot_height as f64;
            let (mut path, mut command) = (String::new(), 'M');
            if stacked {
                // The edges that close the area are outside of the visible part.
                (path, command) = (format!("M-9 {}V{:.1}", plot_height + 9, to_y(line[0])), 'L');
            }
            for (number, value) in line.iter().enumerate() {
                if value.is_nan() && !stacked {
                    command = 'M';
                    continue;
                }
                let x = number * plot_width / (line.len() - 1);
                path += &format!("{command}{x} {:.1}", to_y(*value));
                command = 'L';
            }
            if stacked {
                path += &format!("h9V{}Z", plot_height + 9);
            }
            let fill = if stacked { fill } else { "none" };
            self.svg += &format!("<path class='line' style='fill:{fill};stroke:{stroke}' d='{path}'/>");
        }
        self.svg += "</svg>";
    }

    fn table(&mut self, panel: &Panel, units: &[Unit], results: &[Vec<Series>], width: usize, height: usize) {
        // 1. Create one row per set of labels, in the order of the first query.
        let mut rows: Vec<(&BTreeMap<String, String>, Vec<String>)> = Vec::new();
        for (column, result) in results.iter().enumerate() {
            for series in result {
                let known = rows.iter().position(|(labels, _)| **labels == series.labels);
                let row = known.unwrap_or(rows.len());
                if known.is_none() {
                    rows.push((&series.labels, vec![String::new(); units.len()]));
                }
                rows[row].1[column] = units::print(units[column], newest(series));
            }
        }

        // 2. Add the headings, and share the width among the columns by the lengths of their texts.
        let labels = rows[0].0.len();
        let names = rows[0].0.keys().map(String::as_str);
        let head = Vec::from_iter(names.chain(panel.queries.iter().map(|(name, _)| *name)));
        let cells = rows
            .iter()
            .map(|(labels, values)| labels.values().chain(values).map(String::as_str).collect());
        let lines: Vec<Vec<&str>> = [head].into_iter().chain(cells).collect();
        let longest = |column: usize| {
            lines
                .iter()
                .filter_map(|line| line.get(column))
                .map(|text| text.len() + 3)
                .max()
        };
        let lengths = Vec::from_iter((0..).map_while(longest));
        let x =
            |column: usize| 10 + lengths[..column].iter().sum::<usize>() * (width - 20) / lengths.iter().sum::<usize>();

        // 3. Draw the labels from the left, and the values from the right.
        for (number, (line, y)) in lines.iter().zip((48..height - 6).step_by(32)).enumerate() {
            self.svg += &format!("<path class='grid' d='M10 {}H{}'/>", y + 11, width - 10);
            let tone = if number == 0 { "dim" } else { "" };
            for (column, text) in line.iter().enumerate() {
                let (x, side) = if column < labels {
                    (x(column), "")
                } else {
                    (x(column + 1), "end")
                };
                self.text(x, y, &format!("{side} {tone}"), text);
            }
        }
    }
}

fn newest(series: &Series) -> f64 {
    series
        .values
        .iter()
        .copied()
        .rfind(|value| !value.is_nan())
        .unwrap_or(f64::NAN)
}
