//! Links and anchors of Markdown pages, as GitHub and mdBook see them. Reads no files.

use std::collections::BTreeSet;
use std::ops::Range;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// Links on a page, and its anchors.
pub(crate) struct Page {
    pub(crate) links: Vec<Link>,
    pub(crate) anchors: BTreeSet<String>,
}

/// Link or picture.
pub(crate) struct Link {
    pub(crate) line: usize,
    pub(crate) target: String,
    /// Bytes of the page that it takes.
    pub(crate) range: Range<usize>,
}

impl Link {
    /// Whether the target is a URL such as `https://…` or `mailto:…`.
    pub(crate) fn is_url(&self) -> bool {
        let scheme = self.target.split_once(':').map_or("", |(scheme, _)| scheme);
        !scheme.is_empty()
            && scheme
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || "+-.".contains(letter))
    }

    /// Returns the path of the target from the root, for a link on `page`. `None` if it is outside of the repository.
    pub(crate) fn file(&self, page: &str) -> Option<String> {
        resolve(page, self.target.split('#').next().filter(|_| !self.is_url())?)
    }

    pub(crate) fn fragment(&self) -> Option<&str> {
        self.target.split_once('#').map(|(_, fragment)| fragment)
    }
}

impl Page {
    pub(crate) fn parse(markdown: &str) -> Page {
        let mut page = Page {
            links: Vec::new(),
            anchors: BTreeSet::new(),
        };
        let mut heading: Option<String> = None;
        let extensions = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH | Options::ENABLE_FOOTNOTES;
        for (event, range) in Parser::new_ext(markdown, extensions).into_offset_iter() {
            if let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = &event {
                let line = markdown[..range.start].matches('\n').count() + 1;
                page.links.push(Link {
                    line,
                    target: dest_url.to_string(),
                    range,
                });
            } else if let Event::Start(Tag::Heading { .. }) = event {
                heading = Some(String::new());
            } else if let Event::End(TagEnd::Heading(_)) = event {
                page.add_anchor(&heading.take().unwrap_or_default());
            } else if let (Some(title), Event::Text(text) | Event::Code(text)) = (&mut heading, &event) {
                title.push_str(text);
            }
        }
        page
    }

    /// Adds the anchor of a heading. Repeated headings get the suffixes `-1`, `-2` and so on, as on GitHub.
    fn add_anchor(&mut self, heading: &str) {
        let slug = slug(heading);
        let numbered = (1..).map(|number| format!("{slug}-{number}"));
        let free = std::iter::once(slug.clone())
            .chain(numbered)
            .find(|slug| !self.anchors.contains(slug));
        self.anchors.extend(free);
    }
}

/// Returns the anchor of a heading by GitHub's rule: lower case, with hyphens for blanks. Only letters, digits, hyphens
/// and underscores are kept.
fn slug(heading: &str) -> String {
    let kept = heading
        .trim()
        .chars()
        .filter(|letter| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_'));
    kept.flat_map(char::to_lowercase)
        .map(|letter| if letter == ' ' { '-' } else { letter })
        .collect()
}

/// Resolves a link to a path relative to the root. Returns `None` if it leaves the repository.
fn resolve(page: &str, target: &str) -> Option<String> {
    if target.is_empty() {
        return Some(page.to_owned());
    }
    let folder = page.rsplit_once('/').map_or("", |(folder, _)| folder);
    let (folder, target) = target
        .strip_prefix('/')
        .map_or((folder, target), |from_root| ("", from_root));
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// Turns a doc comment into one line that fits into the cell of a table.
pub(crate) fn cell(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ").replace('|', "\\|")
}
