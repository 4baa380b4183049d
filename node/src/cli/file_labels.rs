//! The name and the media type with which a restore or an import uploads a file again. A user has
//! chosen those in its cell, and they may not fit into a form.

use client::FileReference;
use reqwest::multipart::Part;

use crate::limits::LABEL_MAX_BYTES;

/// Returns the name of a file, shortened and with `_` for control characters.
pub fn name(file: &FileReference) -> String {
    let mut bytes = 0;
    let fits = |c: &char| {
        // The node gets each backslash twice.
        bytes += c.len_utf8() + usize::from(*c == '\\');
        bytes <= LABEL_MAX_BYTES
    };
    let name = file.name.replace(|c: char| c.is_ascii_control(), "_");
    name.chars().take_while(fits).collect()
}

/// Returns the media type of a file, or the default if it is invalid.
pub fn mime(file: &FileReference) -> String {
    let is_valid = file.mime.len() <= LABEL_MAX_BYTES
        && !file.mime.contains(char::is_control)
        && Part::text("").mime_str(&file.mime).is_ok();
    match is_valid {
        true => file.mime.clone(),
        false => "application/octet-stream".to_owned(),
    }
}
