//! Keys and drawing of `tenure top`. Reads no clock, terminal or network.

use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::style::{Color, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::Paragraph;
use tenure_program::timestamp;

use super::table::{Sort, Table};
use super::view::{SORTS, View};

const KEYS: &str = "q quit  Tab table  j k scroll  s sort  r reverse  / filter  p pause  ? help";
const HELP: &str = "
q Esc Ctrl-C   quit
Tab 1 2 3      another table
j k Up Down    scroll by a line; PageUp and PageDown by ten
s > <          sort by the next column, or by the one before
r              reverse the order
/              show only rows with a name that contains a text; Esc shows all
p              pause
?              this help

SHARDS: primaries/replicas. MEMORY, DISK: used/limit. VOTERS: up/all.
A wider screen shows more columns. In the book, reference/cli.md explains them.";

pub(super) struct Screen {
    view: Option<View>,
    /// Index of the visible table.
    table: usize,
    sorts: [Sort; 3],
    /// Number of rows above the visible part.
    scrolled: usize,
    filter: String,
    /// Whether keys are appended to the filter.
    is_typing: bool,
    is_paused: bool,
    has_help: bool,
    has_color: bool,
}

#[derive(PartialEq, Eq)]
pub(super) enum KeyOutcome {
    Quit,
    Other,
}

impl Screen {
    pub(super) fn new(has_color: bool) -> Self {
        Self {
            view: None,
            table: 0,
            sorts: SORTS,
            scrolled: 0,
            filter: String::new(),
            is_typing: false,
            is_paused: false,
            has_help: false,
            has_color,
        }
    }

    pub(super) fn update(&mut self, view: View) {
        if !self.is_paused {
            self.view = Some(view);
        }
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "most keys do nothing")]
    pub(super) fn handle_key(&mut self, key: KeyEvent) -> KeyOutcome {
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return KeyOutcome::Quit;
        }
        if self.is_typing {
            match key.code {
                KeyCode::Char(letter) => self.filter.push(letter),
                KeyCode::Backspace => drop(self.filter.pop()),
                KeyCode::Enter => self.is_typing = false,
                KeyCode::Esc => (self.is_typing, self.filter) = (false, String::new()),
                _ => {}
            }
            return KeyOutcome::Other;
        }
        match key.code {
            KeyCode::Esc if self.has_help => self.has_help = false,
            KeyCode::Esc if !self.filter.is_empty() => self.filter.clear(),
            KeyCode::Char('q') | KeyCode::Esc => return KeyOutcome::Quit,
            KeyCode::Tab => self.show_table((self.table + 1) % SORTS.len()),
            KeyCode::Char('1') => self.show_table(0),
            KeyCode::Char('2') => self.show_table(1),
            KeyCode::Char('3') => self.show_table(2),
            KeyCode::Char('j') | KeyCode::Down => self.scrolled += 1,
            KeyCode::Char('k') | KeyCode::Up => self.scrolled = self.scrolled.saturating_sub(1),
            KeyCode::PageDown => self.scrolled += 10,
            KeyCode::PageUp => self.scrolled = self.scrolled.saturating_sub(10),
            KeyCode::Char('s' | '>') => self.sort_by(1),
            KeyCode::Char('<') => self.sort_by(-1),
            KeyCode::Char('r') => self.sorts[self.table].is_reversed ^= true,
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Char('p') => self.is_paused ^= true,
            KeyCode::Char('?') => self.has_help ^= true,
            _ => {}
        }
        KeyOutcome::Other
    }

    fn show_table(&mut self, table: usize) {
        (self.table, self.scrolled, self.has_help) = (table, 0, false);
    }

    fn sort_by(&mut self, steps: isize) {
        let Some(view) = &self.view else { return };
        let columns = view.tables[self.table].rows.first().map_or(1, Vec::len);
        let column = self.sorts[self.table].column + columns;
        self.sorts[self.table] = Sort::by(column.saturating_add_signed(steps) % columns);
    }

    pub(super) fn draw(&mut self, frame: &mut Frame<'_>) {
        let [width, height] = [frame.area().width, frame.area().height].map(usize::from);
        let Some(view) = &self.view else {
            return frame.render_widget("Measuring ...", frame.area());
        };
        let paused = if self.is_paused { "   PAUSED" } else { "" };
        let title = ["tenure top   ".bold(), timestamp::text(view.at).into(), paused.bold()];
        let mut lines = vec![Line::from_iter(title), Line::raw(&view.totals)];

        // Problems take at most a quarter of the screen.
        let shown = height / 4;
        let color = if self.has_color { Color::Red } else { Color::Reset };
        let problems = view.problems.iter().take(shown);
        lines.extend(problems.map(|problem| Line::raw(problem).bold().fg(color)));
        match view.problems.len().saturating_sub(shown) {
            0 if view.problems.is_empty() => lines.push(Line::raw("no problems")),
            0 => {}
            more => lines.push(Line::raw(format!("and {more} more on a taller screen"))),
        }

        let tab = |(index, table): (usize, &Table)| {
            let tab = Span::raw(format!(" {} {} ", index + 1, table.title));
            if index == self.table { tab.reversed() } else { tab }
        };
        let mut tabs: Vec<_> = view.tables.iter().enumerate().map(tab).collect();
        if self.is_typing || !self.filter.is_empty() {
            let cursor = if self.is_typing { "_" } else { "" };
            tabs.push(format!("   /{}{cursor}", self.filter).bold());
        }
        lines.extend([Line::raw(""), Line::from(tabs)]);

        let mut rows = match self.has_help {
            true => HELP.lines().map(str::to_owned).collect(),
            false => view.tables[self.table].lines(width, self.sorts[self.table], &self.filter),
        };
        lines.push(Line::raw(rows.remove(0)).bold());
        let visible = height.saturating_sub(lines.len() + 1);
        self.scrolled = self.scrolled.min(rows.len().saturating_sub(visible));
        lines.extend(rows.into_iter().skip(self.scrolled).take(visible).map(Line::raw));
        lines.resize(height.saturating_sub(1), Line::raw(""));
        lines.push(Line::raw(KEYS).dim());
        frame.render_widget(Paragraph::new(lines), frame.area());
    }
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use tenure_types::WallTime;

    use super::super::samples;
    use super::super::view::Process;
    use super::*;

    const DATA: &str = r#"
tenure_workers 1
tenure_build_info{node="data-1",version="0.1.0"} 1
tenure_thread_cpu_seconds_total{thread="a"} 1
process_resident_memory_bytes 81440768
tenure_certificate_expires_at_seconds 1801728000
redis_up{tenant="demo",cluster="shop",shard="0001"} 1
redis_commands_processed_total{tenant="demo",cluster="shop",shard="0001"} 300
redis_connected_clients{tenant="demo",cluster="shop",shard="0001"} 5
redis_memory_used_bytes{tenant="demo",cluster="shop",shard="0001"} 1048576
redis_memory_max_bytes{tenant="demo",cluster="shop",shard="0001"} 268435456
tenure_reply_seconds_bucket{tenant="demo",cluster="shop",shard="0001",access="write",le="0.004"} 100
tenure_reply_seconds_bucket{tenant="demo",cluster="shop",shard="0001",access="write",le="+Inf"} 100
tenure_standing{tenant="demo",cluster="shop",shard="0001",standing="primary"} 1
tenure_standing{tenant="demo",cluster="shop",shard="0002",standing="broken"} 1
tenure_cluster_stored_bytes{tenant="demo",cluster="deleted"} 1
tenure_cluster_condition{tenant="demo",cluster="shop",condition="Available"} 0
tenure_cluster_condition{tenant="demo",cluster="shop",condition="Durable"} 0
"#;
    const LOG: &str = r#"
tenure_raft_has_leader{group="0"} 1
tenure_raft_is_leader{group="0"} 1
tenure_raft_silent_voters{group="0"} 1
tenure_log_disk_used_bytes 1073741824
tenure_log_disk_limit_bytes 8589934592
"#;

    /// Returns the lines of a small screen after the given keys.
    fn render(keys: &str) -> Vec<String> {
        let process = |name, component, text: Result<&'static str, _>| Process {
            name,
            component,
            zone: "a",
            scrape: text.map(|text| samples::read(name, text, Some(("", 2.0)))),
        };
        let processes = [
            process("data-1", "data", Ok(DATA)),
            process("log-1", "log", Ok(LOG)),
            process("log-2", "log", Err("127.0.0.1:7422: Connection refused")),
        ];
        let mut screen = Screen::new(true);
        screen.update(View::new(&processes, WallTime::from_unix_millis(1_800_000_000_000)));
        for key in keys.chars() {
            assert!(screen.handle_key(KeyCode::Char(key).into()) == KeyOutcome::Other);
        }
        let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
        terminal.draw(|frame| screen.draw(frame)).unwrap();
        let letters = terminal.backend().buffer().content().chunks(80);
        let lines = letters.map(|line| line.iter().map(|letter| letter.symbol()).collect::<String>());
        lines.map(|line| line.trim_end().to_owned()).collect()
    }

    #[test]
    fn a_small_screen_has_totals_problems_and_a_table() {
        let clusters = "\
tenure top   2027-01-15T08:00:00Z
ops/s 150   clients 5   clusters 1   processes 2/3 up   log can commit
log-2 is down: 127.0.0.1:7422: Connection refused
the certificate of data-1 expires in 20 days
shard 0002 of demo/shop is broken on data-1
demo/shop is down: a shard has no primary that answers

 1 Clusters  2 Nodes  3 Log groups
TENANT   CLUSTER  OPS/S▼  READ P99  WRITE P99     MEMORY  CLIENTS  CPU  ERRORS/S
demo     shop        150         -      4.0ms    1M/256M        5   0%         0
";
        let lines = render("");
        assert_eq!(lines[..11].join("\n"), clusters);
        assert_eq!((lines.len(), lines[23].as_str()), (24, KEYS));
        let nodes = "\
NAME▲   ZONE   STATE   CPU  MEMORY  SHARDS  OPS/S  VERSION   CERT DAYS
log-2   a      DOWN      -       -       -      -                    -
log-1   a      up        -       -       -      -                    -
data-1  a      up      50%     78M     1/0    150  0.1.0            20";
        assert_eq!(render("2r")[8..12].join("\n"), nodes);
        let groups = "\
GROUP   LEADER▼  VOTERS  COMMITS/S  SYNC P99  WAIT P99     DISK
0       log-1       1/2          0         -         -    1G/8G";
        assert_eq!(render("3s/0")[8..10].join("\n"), groups);
    }
}
