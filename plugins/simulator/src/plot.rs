//! Plot of the report: percentage of misses by cache size.

use plotters::prelude::*;

use crate::{Report, Row};

/// Colours of the lines, distinguishable with any colour vision (Okabe and Ito 2008, "Color universal design").
const COLORS: [RGBColor; 8] = [
    BLACK,
    RGBColor(150, 150, 150),
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(86, 180, 233),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(230, 159, 0),
];

/// Width and height of the plot in pixels.
const SIZE: (u32, u32) = (960, 560);

impl Report {
    /// Draws the report as an SVG, with a thicker line for the policy that the user has asked about. `subject` names the requests.
    pub fn svg(&self, subject: &str, highlighted: &str) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
        let mut svg = String::new();
        self.draw(subject, highlighted, SVGBackend::with_string(&mut svg, SIZE))
            .map_err(|error| error.to_string())?;
        Ok(svg)
    }

    #[allow(clippy::cast_precision_loss, reason = "pixels are coarser")]
    fn draw<'a>(
        &self,
        subject: &str,
        highlighted: &str,
        to: SVGBackend<'a>,
    ) -> Result<(), DrawingAreaErrorKind<<SVGBackend<'a> as DrawingBackend>::ErrorType>> {
        const MIB: f64 = 1_048_576.0;
        let sizes: Vec<f64> = self.cache_bytes.iter().map(|bytes| *bytes as f64 / MIB).collect();
        let (first, last) = (
            sizes.first().copied().unwrap_or(1.0),
            sizes.last().copied().unwrap_or(2.0),
        );
        let all = self.rows.iter().flat_map(|row| self.miss_percents(row));
        let (lowest, highest) = all.fold((100.0_f64, 0.0_f64), |(low, high), value| {
            (low.min(value), high.max(value))
        });

        let area = to.into_drawing_area();
        area.fill(&WHITE)?;
        let mut chart = ChartBuilder::on(&area)
            .caption(format!("Misses by eviction policy: {subject}"), ("sans-serif", 22))
            .margin(24)
            .x_label_area_size(40)
            .y_label_area_size(56)
            .build_cartesian_2d(
                (first..last.max(first * 1.01))
                    .log_scale()
                    .with_key_points(sizes.clone()),
                (lowest * 0.95)..(highest * 1.02),
            )?;
        chart
            .configure_mesh()
            .x_desc("size of the cache in MiB")
            .y_desc("missed requests in percent")
            .x_label_formatter(&|mib| {
                format!("{mib:.*}", if *mib < 1.0 { 3 } else { 1 })
                    .trim_end_matches('0')
                    .trim_end_matches('.')
                    .to_owned()
            })
            .y_label_formatter(&|percent| format!("{percent:.0}"))
            .light_line_style(WHITE.mix(0.0))
            .draw()?;
        for (number, row) in self.rows.iter().enumerate() {
            let color = COLORS[number % COLORS.len()];
            let width = if row.policy == highlighted { 5 } else { 2 };
            let style = color.stroke_width(width);
            let points: Vec<_> = sizes.iter().copied().zip(self.miss_percents(row)).collect();
            chart
                .draw_series(LineSeries::new(points, style))?
                .label(label(row, highlighted))
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style));
        }
        chart
            .configure_series_labels()
            .position(SeriesLabelPosition::UpperRight)
            .background_style(WHITE)
            .border_style(BLACK.mix(0.2))
            .draw()?;
        area.present()
    }
}

fn label(row: &Row, highlighted: &str) -> String {
    match row.policy.as_str() {
        "optimum" => "optimum (Belady)".to_owned(),
        policy if policy == highlighted => format!("{policy} (your choice)"),
        policy => policy.to_owned(),
    }
}
