//! Uploads chunks, applies local retention, and deletes unreferenced objects.

#![forbid(unsafe_code)]
