//! Tables with numbers: sorted, filtered, and fitted to the width of the screen.
//! A narrow screen omits whole columns, but never the one that the table is sorted by.

use serde_json::{Map, Value};
use tenure_program::printable::printable;

/// Spaces between two columns.
const GAP: usize = 2;
/// Maximum length of a name, in characters. Two such names leave space for numbers on a screen with 80 columns.
const CELL_MAX: usize = 20;

pub(super) struct Table {
    pub(super) title: &'static str,
    pub(super) rows: Vec<Row>,
}

/// Cells, each with the heading and the rank of its column. A narrow screen omits the columns with the highest ranks
/// first, and never those with rank 0.
pub(super) type Row = Vec<(&'static str, u8, Cell)>;

pub(super) struct Cell {
    text: String,
    /// Key for sorting numbers. Names are sorted by their text.
    pub(super) order: f64,
    /// Value in JSON output.
    value: Value,
}

/// Column that a table is sorted by. The largest number or the first name is on top.
#[derive(Clone, Copy)]
pub(super) struct Sort {
    pub(super) column: usize,
    pub(super) is_reversed: bool,
}

struct Column {
    index: usize,
    head: &'static str,
    rank: u8,
    width: usize,
    is_name: bool,
}

impl Sort {
    pub(super) const fn by(column: usize) -> Self {
        let is_reversed = false;
        Self { column, is_reversed }
    }
}

impl Cell {
    fn new(text: String, order: f64, value: impl Into<Value>) -> Self {
        let value = value.into();
        Self { text, order, value }
    }

    pub(super) fn name(name: &str) -> Self {
        let mut text = printable(name);
        if let Some((end, _)) = text.char_indices().nth(CELL_MAX) {
            text.truncate(end);
            text.push('…');
        }
        Self::new(text, 0.0, name)
    }

    pub(super) fn count(value: f64) -> Self {
        Self::new(short(value, 1000.0), value, value)
    }

    pub(super) fn bytes(value: f64) -> Self {
        let unit = if value < 999.5 { "B" } else { "" };
        Self::new(short(value, 1024.0) + unit, value, value)
    }

    /// Creates a cell for a share; 1 is 100 %.
    pub(super) fn share(value: f64) -> Self {
        if value.is_nan() {
            return Self::none();
        }
        Self::new(format!("{:.0}%", value * 100.0), value, value)
    }

    /// Creates a cell for a latency in seconds.
    pub(super) fn latency(value: Option<f64>) -> Self {
        let text = match value {
            None => return Self::none(),
            Some(value @ ..0.001) => format!("{:.0}us", value * 1e6),
            Some(value @ ..0.01) => format!("{:.1}ms", value * 1e3),
            Some(value @ ..1.0) => format!("{:.0}ms", value * 1e3),
            Some(value) => format!("{value:.1}s"),
        };
        Self::new(text, value.unwrap_or_default(), value)
    }

    pub(super) fn none() -> Self {
        Self::new("-".to_owned(), f64::NEG_INFINITY, Value::Null)
    }

    /// Combines two numbers. The cell is sorted by the ratio of the first to the second.
    pub(super) fn of(self, all: Self) -> Self {
        let text = format!("{:>4}/{}", self.text, all.text);
        Self::new(text, self.order / all.order.max(1.0), vec![self.value, all.value])
    }
}

/// Formats a number with at most four characters, so that columns do not move: `9.5`, `750`, `9999`, `12K`, `1.5M`.
fn short(mut value: f64, base: f64) -> String {
    let mut limit = if base == 1000.0 { 9999.5 } else { 999.5 };
    let mut unit = "";
    for larger in ["K", "M", "G", "T", "P"] {
        if value < limit {
            break;
        }
        (value, unit, limit) = (value / base, larger, 999.5);
    }
    let has_decimal = value < 9.95 && (value * 10.0).round() % 10.0 != 0.0;
    format!("{value:.*}{unit}", usize::from(has_decimal))
}

impl Table {
    pub(super) fn new(title: &'static str, rows: impl Iterator<Item = Row>) -> Self {
        let rows = rows.collect();
        Self { title, rows }
    }

    /// Returns the headings, and the rows with a name that contains `filter`.
    pub(super) fn lines(&self, width: usize, sort: Sort, filter: &str) -> Vec<String> {
        let has = |(_, _, cell): &(_, _, Cell)| cell.value.is_string() && cell.text.contains(filter);
        let mut rows: Vec<&Row> = self.rows.iter().filter(|row| row.iter().any(has)).collect();
        rows.sort_by(|one, other| {
            let (one, other) = (&one[sort.column].2, &other[sort.column].2);
            let by_name = one.text.cmp(&other.text);
            let order = other.order.total_cmp(&one.order).then(by_name);
            if sort.is_reversed { order.reverse() } else { order }
        });
        let columns = self.columns(width, sort.column);
        let line = |text: &dyn Fn(&Column) -> String| {
            let cell = |column: &Column| match (text(column), column.width) {
                (text, width) if column.is_name => format!("{:GAP$}{text:width$}", ""),
                // The mark of the sorted column may extend into the gap.
                (text, width) => format!("{text:>width$}", width = width + GAP),
            };
            let line: String = columns.iter().map(cell).collect();
            line.chars().skip(GAP).collect()
        };
        let mark = if sort.is_reversed { "▲" } else { "▼" };
        let mark = |column: &Column| if column.index == sort.column { mark } else { "" };
        let mut lines = vec![line(&|column| format!("{}{}", column.head, mark(column)))];
        lines.extend(rows.iter().map(|row| line(&|column| row[column.index].2.text.clone())));
        lines
    }

    /// Returns the columns that fit into the width.
    fn columns(&self, width: usize, sorted: usize) -> Vec<Column> {
        let column = |(index, (head, rank, _)): (usize, &(&'static str, u8, Cell))| {
            let cells = || self.rows.iter().map(|row| &row[index].2);
            let widest = cells().map(|cell| cell.text.chars().count()).max();
            let is_name = cells().any(|cell| cell.value.is_string());
            Column {
                index,
                head,
                rank: if index == sorted { 0 } else { *rank },
                width: widest.unwrap_or(0).max(head.len() + usize::from(is_name)),
                is_name,
            }
        };
        let mut columns: Vec<_> = self.rows.iter().take(1).flatten().enumerate().map(column).collect();
        while columns.iter().map(|column| column.width + GAP).sum::<usize>() > width.saturating_add(GAP) {
            let Some(highest) = columns.iter().map(|column| column.rank).max().filter(|rank| *rank > 0) else {
                break;
            };
            columns.retain(|column| column.rank < highest);
        }
        columns
    }

    /// Returns a list of objects. Their keys are derived from the headings, such as `ops_per_second` from `OPS/S`.
    pub(super) fn json(&self) -> Value {
        let key = |head: &str| head.to_lowercase().replace("/s", "_per_second").replace(' ', "_");
        let object = |row: &Row| Map::from_iter(row.iter().map(|(head, _, cell)| (key(head), cell.value.clone())));
        self.rows.iter().map(object).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn table() -> Table {
        let row = |name, used, ops| {
            let used = Cell::bytes(used).of(Cell::bytes(2048.0));
            vec![("NAME", 0, Cell::name(name)), ("USED", 1, used), ("OPS/S", 2, ops)]
        };
        let rows = vec![
            row("shop", 1536.0, Cell::none()),
            row("a-very-long-name-of-a-cluster", 3.0, Cell::count(9.5)),
            row("demo", 2048.0, Cell::count(12_345.0)),
        ];
        Table { title: "", rows }
    }

    #[test]
    fn a_narrow_screen_loses_the_highest_rank_but_not_the_sorted_column() {
        for (width, column, heads) in [
            (80, 0, "NAME▼ USED OPS/S"),
            (37, 0, "NAME▼ USED OPS/S"),
            (36, 0, "NAME▼ USED"),
            (36, 2, "NAME OPS/S▼"),
            (5, 0, "NAME▼"),
        ] {
            let is_reversed = false;
            let lines = table().lines(width, Sort { column, is_reversed }, "");
            let found: Vec<_> = lines[0].split_whitespace().collect();
            assert_eq!(found.join(" "), heads, "{width}");
        }
    }

    #[test]
    fn rows_are_sorted_by_any_column_and_filtered_by_name() {
        for (column, is_reversed, filter, initials) in [
            (0, false, "", "ads"),
            (0, true, "", "sda"),
            (1, false, "", "dsa"),
            (2, false, "", "das"),
            (2, true, "o", "sad"),
            (0, false, "mo", "d"),
            (0, false, "9.5", ""),
        ] {
            let lines = table().lines(80, Sort { column, is_reversed }, filter);
            let found: String = lines[1..].iter().filter_map(|line| line.chars().next()).collect();
            assert_eq!(found, initials, "{column} {is_reversed} {filter}");
        }
    }

    #[test]
    fn tables_have_short_numbers_and_json_has_exact_ones() {
        let texts = [0.0, 0.04, 0.46, 9.97, 9999.4, 12_345.0, 1.5e6].map(|value| Cell::count(value).text);
        assert_eq!(texts, ["0", "0", "0.5", "10", "9999", "12K", "1.5M"]);
        let texts = [999.0, 1023.0, 1536.0, 268_435_456.0].map(|value| Cell::bytes(value).text);
        assert_eq!(texts, ["999B", "1K", "1.5K", "256M"]);
        let texts = [0.000_06, 0.0042, 0.25, 4.0].map(|value| Cell::latency(Some(value)).text);
        assert_eq!(texts, ["60us", "4.2ms", "250ms", "4.0s"]);
        let shop = json!({"name": "shop", "used": [1536.0, 2048.0], "ops_per_second": null});
        assert_eq!(table().json()[0], shop);
    }
}
