//! The search and the page of a list.

use crate::error::Error;

pub(crate) const LIMIT_MAX: u32 = 1000;
const LIMIT_DEFAULT: u32 = 100;
pub(crate) const SEARCH_CHARS_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Selection {
    /// In lowercase.
    search: String,
    offset: usize,
    limit: usize,
}

impl Selection {
    pub(crate) fn new(search: Option<&str>, offset: Option<u32>, limit: Option<u32>) -> Result<Selection, Error> {
        let (search, limit) = (search.unwrap_or_default(), limit.unwrap_or(LIMIT_DEFAULT));
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Err(Error::invalid(format!("limit={limit} is not from 1 to {LIMIT_MAX}")));
        }
        if search.chars().count() > SEARCH_CHARS_MAX {
            return Err(Error::invalid(format!("search is longer than {SEARCH_CHARS_MAX} characters")));
        }
        Ok(Selection { search: search.to_lowercase(), offset: offset.unwrap_or(0) as usize, limit: limit as usize })
    }

    /// Whether `text` contains the search string, ignoring case.
    pub(crate) fn matches(&self, text: &str) -> bool {
        self.search.is_empty() || text.to_lowercase().contains(&self.search)
    }

    pub(crate) fn page<T>(&self, items: Vec<T>) -> Vec<T> {
        items.into_iter().skip(self.offset).take(self.limit).collect()
    }
}
