//! Line about a client in CLIENT LIST, CLIENT INFO and ACL LOG.
//! Guarantees that it has the fields of Valkey 9 in the same order, since clients parse it. Fields that don't apply here are 0. Only the
//! memory of the input and output buffers is counted.

use tenure_types::BootTime;

use super::{Client, Tracker, TrackingMode};

impl Client {
    /// Returns the letters of the field `flags`.
    pub(crate) fn flags(&self) -> String {
        let info = self.info.borrow();
        let (tracker, mut flags) = (info.tracker.as_deref(), String::new());
        for (applies, flag) in [
            (info.is_monitor, 'O'),
            (info.is_link, 'S'),
            (!info.is_link && info.subscriptions != [0; 3], 'P'),
            (info.queued.is_some(), 'x'),
            (info.is_blocked, 'b'),
            (tracker.is_some(), 't'),
            (tracker.is_some_and(|tracker| tracker.is_redirect_broken), 'R'),
            (
                tracker.is_some_and(|tracker| tracker.mode == TrackingMode::Broadcast),
                'B',
            ),
            (self.must_end().is_some(), 'A'),
            (info.readonly, 'r'),
            (info.no_evict, 'e'),
            (info.no_touch, 'T'),
        ] {
            flags.extend(applies.then_some(flag));
        }
        if flags.is_empty() {
            flags.push('N');
        }
        flags
    }

    /// Returns the line, with its end.
    pub(crate) fn line(&self, now: BootTime) -> String {
        let info = self.info.borrow();
        let age = now.elapsed_since(self.since).as_secs();
        let idle = now.elapsed_since(self.last_active.get()).as_secs();
        let queued = info.queued.map_or("-1".to_owned(), |queued| queued.to_string());
        let events = if info.output_bytes > 0 { "rw" } else { "r" };
        let command = if info.command.as_str().is_empty() {
            "NULL"
        } else {
            info.command.as_str()
        };
        let resp = if info.resp3 { 3 } else { 2 };
        let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
        let fields = [
            ("id", self.id.to_string()),
            ("addr", self.address.to_string()),
            ("laddr", self.local_address.to_string()),
            ("fd", "-1".to_owned()),
            ("name", text(&info.name)),
            ("age", age.to_string()),
            ("idle", idle.to_string()),
            ("flags", self.flags()),
            ("capa", if info.follows_redirects { "r" } else { "" }.to_owned()),
            ("db", info.database.get().to_string()),
            ("sub", info.subscriptions[0].to_string()),
            ("psub", info.subscriptions[1].to_string()),
            ("ssub", info.subscriptions[2].to_string()),
            ("multi", queued),
            ("watch", info.watched.to_string()),
            ("qbuf", info.input_bytes.to_string()),
            ("qbuf-free", "0".to_owned()),
            ("argv-mem", "0".to_owned()),
            ("multi-mem", "0".to_owned()),
            ("rbs", "0".to_owned()),
            ("rbp", "0".to_owned()),
            ("obl", "0".to_owned()),
            ("oll", "0".to_owned()),
            ("omem", info.output_bytes.to_string()),
            (
                "tot-mem",
                info.input_bytes.saturating_add(info.output_bytes).to_string(),
            ),
            ("events", events.to_owned()),
            ("cmd", command.to_owned()),
            ("user", self.user_name()),
            ("redir", Tracker::redirection(info.tracker.as_deref()).to_string()),
            ("resp", resp.to_string()),
            ("lib-name", text(&info.library_name)),
            ("lib-ver", text(&info.library_version)),
            ("tot-net-in", self.input_bytes.get().to_string()),
            ("tot-net-out", self.output_bytes.get().to_string()),
            ("tot-cmds", self.commands.get().to_string()),
        ];
        fields.map(|(name, value)| format!("{name}={value}")).join(" ") + "\n"
    }
}
