//! Configuration files of a machine, and the ports in them.
//! Guarantees that a change keeps all other keys and comments: operators may edit these files.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::Context;
use tenure_program::failure::{Failure, OrHint};
use tenure_types::Host;
use toml_edit::{Array, DocumentMut, Item, Table, Value};

use super::system::{Role, Service};

/// Ports of the control plane.
pub(super) const API_PORT: u16 = 7400;
pub(super) const NODES_PORT: u16 = 7401;

pub(super) const LOG_PORT: u16 = 7411;
pub(super) const HEALTH_PORT: u16 = 7430;

/// Ports of shards, and the default ports of clusters.
pub(super) const SHARD_PORTS: RangeInclusive<u16> = 7501..=7999;
pub(super) const CLIENT_PORTS: RangeInclusive<u16> = 20_000..=29_999;

/// Returns the ports on which a server listens from its start. The last one is for metrics.
pub(super) fn ports_of(role: Role) -> &'static [u16] {
    match role {
        Role::CONTROL => &[API_PORT, NODES_PORT, 7402],
        Role::LOG => &[LOG_PORT, 7421],
        Role::DATA => &[HEALTH_PORT, 7431],
        _ => &[7403],
    }
}

/// Configuration file of a server, with changes that are not saved yet.
pub(super) struct ConfigFile {
    role: Role,
    document: DocumentMut,
    /// Text on the disk. `None` if there is no file yet.
    saved: Option<String>,
}

impl ConfigFile {
    /// Reads the file, or begins one.
    pub(super) fn open(role: Role) -> Result<Self, Failure> {
        let path = role.config();
        let saved = role.is_here().then(|| fs::read_to_string(&path)).transpose();
        let file = saved
            .map_err(anyhow::Error::from)
            .and_then(|saved| Self::parse(role, saved));
        file.with_context(|| format!("could not read {}", path.display()))
            .or_hint("correct the file")
    }

    fn parse(role: Role, saved: Option<String>) -> anyhow::Result<Self> {
        let (name, folder) = (role.0, role.folder());
        let new = format!(
            "# Written by tenure init or tenure join, which keep your changes. tenure server {name} --help shows all keys.\n\
             # tenure upgrade --all restarts the processes one by one.\n\
             data_dir = \"{}\"\n",
            folder.display()
        );
        let document = saved.as_ref().unwrap_or(&new).parse()?;
        Ok(Self { role, document, saved })
    }

    pub(super) fn is_new(&self) -> bool {
        self.saved.is_none()
    }

    /// Returns the text at a key such as `control.zone`.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        key.split('.')
            .try_fold(self.document.as_item(), |item, name| item.get(name))?
            .as_str()
    }

    /// Sets a key such as `control.zone`, unless it has this value.
    pub(super) fn set(&mut self, key: &str, value: impl Into<Value>) {
        let (section, name) = key
            .split_once('.')
            .map_or((None, key), |(section, name)| (Some(section), name));
        let table = match section {
            Some(section) => self.document.entry(section).or_insert(Item::Table(Table::new())),
            None => self.document.as_item_mut(),
        };
        let Some(table) = table.as_table_like_mut() else { return };
        let (mut value, old) = (value.into(), table.entry(name).or_insert(Item::None));
        let content = |value: &Value| value.to_string().trim().parse::<toml::Value>().ok();
        if let Some(old) = old.as_value() {
            if content(&old.clone().decorated("", "")) == content(&value) {
                return;
            }
            *value.decor_mut() = old.decor().clone();
        }
        *old = Item::Value(value);
    }

    /// Sets a key to a list of texts.
    pub(super) fn set_list(&mut self, key: &str, texts: impl IntoIterator<Item: ToString>) {
        self.set(key, Array::from_iter(texts.into_iter().map(|text| text.to_string())));
    }

    /// Adds a text to the list at a key without a section, unless it is there.
    pub(super) fn add_to_list(&mut self, key: &str, text: &str) {
        let list = self
            .document
            .entry(key)
            .or_insert(toml_edit::value(Array::new()))
            .as_array_mut();
        if let Some(list) = list.filter(|list| list.iter().all(|known| known.as_str() != Some(text))) {
            list.push(text);
        }
    }

    /// Sets a key, or removes it.
    pub(super) fn set_or_remove(&mut self, key: &str, value: Option<impl Into<Value>>) {
        match (value, key.split_once('.')) {
            (Some(value), _) => self.set(key, value),
            (None, Some((section, name))) => drop(
                self.document
                    .get_mut(section)
                    .and_then(|table| table.as_table_like_mut()?.remove(name)),
            ),
            (None, None) => drop(self.document.remove(key)),
        }
    }

    /// Makes a new server listen on all addresses of the machine, at these keys and for metrics.
    pub(super) fn listen(&mut self, machine: &Host, keys: &[&str]) {
        for (key, port) in keys.iter().chain(&["metrics.listen"]).zip(ports_of(self.role)) {
            self.set(key, SocketAddr::new(wildcard(machine), *port).to_string());
        }
    }

    /// Writes the file. Returns whether it has changed.
    pub(super) fn save(&mut self, service: Service) -> Result<bool, Failure> {
        let text = self.document.to_string();
        let has_changed = self.saved.as_ref() != Some(&text);
        if has_changed {
            service.write_config(&self.role.config(), &text)?;
        }
        self.saved = Some(text);
        Ok(has_changed)
    }

    /// Writes the text to another file, which no unit uses.
    pub(super) fn save_draft(&self, service: Service, path: &Path) -> Result<(), Failure> {
        service.write_config(path, &self.document.to_string())
    }
}

/// Returns the address that stands for all of a machine's.
pub(super) fn wildcard(machine: &Host) -> IpAddr {
    match machine {
        Host::Ip(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        Host::Ip(IpAddr::V4(_)) | Host::Name(_) => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// Formats the ports of a range that are not busy, as ranges.
pub(super) fn ranges_without(all: RangeInclusive<u16>, busy: &[u16]) -> Vec<String> {
    let free = Vec::from_iter(all.filter(|port| !busy.contains(port)));
    let runs = free.chunk_by(|one, next| one + 1 == *next);
    runs.map(|run| format!("{}-{}", run[0], run[run.len() - 1])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_what_the_operator_has_written() {
        let text = "workers = 4 # mine\n\n[control]\n# where it is\nzone = 'a' # rack 1\nports = [ '1-2' ]\n";
        let mut file = ConfigFile::parse(Role::DATA, Some(text.to_owned())).unwrap();
        file.set("control.zone", "a");
        file.set_list("control.ports", ["1-2"]);
        file.set_or_remove("metrics.listen", None::<&str>);
        assert_eq!(
            file.document.to_string(),
            text,
            "no server is restarted for the same values"
        );
        file.set("control.zone", "b");
        assert_eq!(file.document.to_string(), text.replace("'a'", "\"b\""));
        file.set("metrics.listen", "x");
        assert_eq!(file.text("metrics.listen"), Some("x"));
    }

    #[test]
    fn busy_ports_are_left_out() {
        assert_eq!(ranges_without(1..=9, &[1, 4, 6]), ["2-3", "5-5", "7-9"]);
    }
}
