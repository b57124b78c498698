//! Plots of latency against load, as SVG.

use std::path::Path;

use anyhow::{Context, Result};
use plotters::prelude::*;

use crate::latency::{Curve, Mix, Point};

/// Colours of the servers, distinguishable with any colour vision (Okabe and Ito 2008, "Color universal design").
const COLORS: [RGBColor; 3] = [RGBColor(0, 114, 178), RGBColor(86, 180, 233), RGBColor(213, 94, 0)];

/// Width and height in pixels.
const SIZE: (u32, u32) = (960, 360);

/// Writes `get.svg`, `set.svg` and `mixed.svg`. Each has the median on the left, and the 99th percentile on the right.
pub(crate) fn write_all(curves: &[Curve], folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("could not create {}", folder.display()))?;
    for mix in Mix::ALL {
        let curves: Vec<_> = curves.iter().filter(|curve| curve.mix == mix).collect();
        let file = folder.join(format!("{mix:?}.svg").to_lowercase());
        let area = SVGBackend::new(&file, SIZE).into_drawing_area();
        area.fill(&WHITE)?;
        let (left, right) = area.split_horizontally(SIZE.0 / 2);
        draw(&left, &format!("{mix}: median"), &curves, |point| point.p50_millis)?;
        draw(&right, &format!("{mix}: 99th percentile"), &curves, |point| {
            point.p99_millis
        })?;
        area.present()
            .with_context(|| format!("could not write {}", file.display()))?;
    }
    Ok(())
}

fn draw(
    area: &DrawingArea<SVGBackend<'_>, plotters::coord::Shift>,
    title: &str,
    curves: &[&Curve],
    millis: fn(&Point) -> f64,
) -> Result<()> {
    let points = || curves.iter().flat_map(|curve| &curve.points);
    let fastest = points().map(|point| point.per_second / 1000.0).fold(1.0, f64::max);
    let (lowest, highest) = (
        points().map(millis).fold(0.1, f64::min),
        points().map(millis).fold(1.0, f64::max),
    );
    let mut chart = ChartBuilder::on(area)
        .caption(title, ("sans-serif", 16))
        .margin(12)
        .x_label_area_size(36)
        .y_label_area_size(48)
        .build_cartesian_2d(0.0..fastest * 1.05, (lowest * 0.8..highest * 2.0).log_scale())?;
    chart
        .configure_mesh()
        .x_desc("thousand requests per second")
        .y_desc("milliseconds")
        .x_label_formatter(&|rate| format!("{rate:.0}"))
        .y_label_formatter(&|millis| format!("{}", (millis * 100.0).round() / 100.0))
        .light_line_style(WHITE.mix(0.0))
        .draw()?;
    for (curve, color) in curves.iter().zip(COLORS) {
        let style = color.stroke_width(2);
        let points = curve
            .points
            .iter()
            .map(|point| (point.per_second / 1000.0, millis(point)));
        chart
            .draw_series(LineSeries::new(points, style).point_size(3))?
            .label(curve.kind.to_string())
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style));
    }
    let mut legend = chart.configure_series_labels();
    legend
        .position(SeriesLabelPosition::UpperLeft)
        .background_style(WHITE.mix(0.8))
        .draw()?;
    Ok(())
}
