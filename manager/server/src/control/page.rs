//! Splits lists into pages that fit into a message. A page token is the id after which the next
//! page starts, so objects that are added or removed between pages do not shift the results.

use cluster_api::FieldError;
use cluster_types::limits::{MAX_MESSAGE_BYTES, MAX_PAGE_OBJECTS};

/// The maximum size of a page. It leaves space for the envelope and the next page token.
const PAGE_BYTES: usize = MAX_MESSAGE_BYTES * 3 / 4;

/// A page of items and the token of the next page, which is empty on the last page.
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    pub(crate) next: String,
}

/// Parses a page token into an id. Returns `None` for the first page.
pub(crate) fn parse_token<T: std::str::FromStr>(token: &str) -> Result<Option<T>, FieldError> {
    if token.is_empty() {
        return Ok(None);
    }
    token.parse().map(Some).map_err(|_| FieldError::new("page_token", "is not a valid page token"))
}

/// Returns the first page of `objects`, which are `(id, message)` pairs ordered by id.
pub(crate) fn first_page<I: std::fmt::Display, T: prost::Message>(objects: impl Iterator<Item = (I, T)>) -> Page<T> {
    let mut page = Page { items: Vec::new(), next: String::new() };
    let (mut bytes, mut last) = (0, String::new());
    for (id, item) in objects {
        bytes += item.encoded_len() + 8;
        if page.items.len() == MAX_PAGE_OBJECTS || (bytes > PAGE_BYTES && !page.items.is_empty()) {
            page.next = last;
            break;
        }
        last = id.to_string();
        page.items.push(item);
    }
    page
}
