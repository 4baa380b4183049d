//! `system.file_locations`: the current and the earlier values of `files_to`.

use storage::{Read, file_copies};
use types::value::{DataType, Value};

use super::rows::{Builder, Columns};

pub const FILE_LOCATIONS: Columns = &[
    ("url", DataType::Text),
    ("directory", DataType::Text),
    ("is_current", DataType::Boolean),
];

pub fn file_locations(read: &dyn Read) -> storage::Result<Builder> {
    let mut table = Builder::new(FILE_LOCATIONS);
    let (_, setting) = file_copies::setting(read)?;
    for (number, place) in (1_u32..).zip(setting.places) {
        table.rows.push(vec![
            Value::Text(place.url),
            Value::Text(place.id),
            Value::Boolean(number == setting.current),
        ]);
    }
    Ok(table)
}
