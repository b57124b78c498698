//! Pages of lists.
//! A page continues after the last row of the previous one, whatever was added or removed in between. Page tokens are
//! opaque to clients, and other texts are refused.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use tenure_admin::List;
use tenure_control_store::Page;

use super::{Answer, ApiError, Argument, Call, Form};

pub(crate) const PAGE_SIZE: Argument = Argument(
    "page_size",
    Form::Count(1, None),
    "Rows per page. Default 100. More than 500 count as 500.",
);
pub(crate) const PAGE_TOKEN: Argument =
    Argument("page_token", Form::Text, "The `next_page_token` of the previous page.");

/// Options of a list without filters.
pub(crate) const PAGED: &[Argument] = &[PAGE_SIZE, PAGE_TOKEN];

const ROWS_DEFAULT: u32 = 100;

/// Maximum number of rows per page. Larger requests get this number.
const ROWS_MAX: u32 = 500;

/// Version of the format of page tokens, in their first byte.
const TOKEN_VERSION: u8 = 1;

/// Requested page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Paging {
    rows_max: u32,
    after: Option<String>,
}

impl Paging {
    /// Reads the page from the options of a request. `is_key` checks whether a text can be the key of a row in this list.
    pub(crate) fn read(call: &Call, is_key: impl Fn(&str) -> bool) -> Result<Self, ApiError> {
        Self::of(call.get(PAGE_SIZE.0), call.get(PAGE_TOKEN.0), is_key)
    }

    fn of(size: Option<&str>, token: Option<&str>, is_key: impl Fn(&str) -> bool) -> Result<Self, ApiError> {
        let rows_max = size.map_or(Ok(ROWS_DEFAULT), page_size)?;
        let after = token.map(|token| key_of(token, is_key)).transpose()?;
        Ok(Self { rows_max, after })
    }

    /// Returns the page to read from the store. It has one more row than is shown, which tells whether there is a next page.
    pub(crate) fn page(&self) -> Page {
        Page {
            after: self.after.clone(),
            rows_max: self.rows_max.saturating_add(1),
        }
    }

    /// Returns the key of the last row of the previous page. Empty for the first page.
    pub(crate) fn after(&self) -> &str {
        self.after.as_deref().unwrap_or_default()
    }

    /// Returns the response with the page. `rows` were read with [`page`](Self::page), or start at or after [`after`](Self::after).
    pub(crate) fn answer<R, T: Serialize>(
        &self,
        rows: impl IntoIterator<Item = R>,
        key: impl Fn(&R) -> String,
        show: impl FnMut(R) -> T,
    ) -> Result<Answer, ApiError> {
        let mut rows = rows.into_iter().skip_while(|row| key(row) == self.after());
        let page = Vec::from_iter(rows.by_ref().take(self.rows_max as usize));
        let next_page_token = rows.next().and(page.last()).map(|row| token_of(&key(row)));
        let items = page.into_iter().map(show).collect();
        Answer::ok(&List { items, next_page_token })
    }
}

fn page_size(text: &str) -> Result<u32, ApiError> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    // Digits that overflow the type are still a large number.
    let asked = digits.then(|| text.parse().unwrap_or(u32::MAX));
    asked
        .filter(|rows| *rows > 0)
        .map(|rows: u32| rows.min(ROWS_MAX))
        .ok_or_else(|| {
            ApiError::invalid_field(
                "page_size",
                format!("a whole number from 1; a page has at most {ROWS_MAX} rows"),
            )
        })
}

fn token_of(key: &str) -> String {
    let mut bytes = vec![TOKEN_VERSION];
    bytes.extend_from_slice(key.as_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

fn key_of(token: &str, is_key: impl Fn(&str) -> bool) -> Result<String, ApiError> {
    let bytes = URL_SAFE_NO_PAD.decode(token).ok();
    let key = bytes.and_then(|bytes| match bytes.split_first() {
        Some((&TOKEN_VERSION, key)) => String::from_utf8(key.to_vec()).ok(),
        _ => None,
    });
    key.filter(|key| is_key(key))
        .ok_or_else(|| ApiError::invalid_field("page_token", "the unchanged next_page_token of a page of this list"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(size: &str, token: Option<&str>) -> Result<Paging, ApiError> {
        Paging::of(Some(size), token, |key| key.len() < 3)
    }

    fn list(token: Option<&str>, rows: &[&str]) -> List<String> {
        let answer = read("2", token).unwrap().answer(rows, ToString::to_string, |row| row);
        serde_json::from_str(&answer.unwrap().body).unwrap()
    }

    #[test]
    fn a_page_has_between_1_and_500_rows() {
        for (asked, given) in [("1", 1), ("500", 500), ("501", 500), ("99999999999999", 500)] {
            assert_eq!(read(asked, None).unwrap().rows_max, given);
        }
        for refused in ["0", "-1", "", "x", "1.5", "+1"] {
            assert!(read(refused, None).is_err(), "{refused}");
        }
    }

    #[test]
    fn a_token_leads_to_the_next_row_and_the_last_page_has_none() {
        let first = list(None, &["a", "b", "c"]);
        assert_eq!(first.items, ["a", "b"]);
        let token = first.next_page_token.as_deref();
        assert_eq!(read("2", token).unwrap().after(), "b");
        for rows in [&["b", "c", "d"][..], &["c", "d"]] {
            let last = list(token, rows);
            assert_eq!((last.items.concat().as_str(), last.next_page_token), ("cd", None));
        }
    }

    #[test]
    fn a_foreign_token_is_refused() {
        let of_another_version = URL_SAFE_NO_PAD.encode([2, b'b']);
        let of_another_list = token_of("long");
        for token in ["", "!", "b", &of_another_version, &of_another_list] {
            assert!(read("2", Some(token)).is_err(), "{token}");
        }
    }
}
