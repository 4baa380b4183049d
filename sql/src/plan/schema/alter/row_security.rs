//! ENABLE and DISABLE ROW LEVEL SECURITY.

use sql_catalog::failure::Result;

use super::Edit;
use crate::plan::schema::{file_indexes, policies};

impl Edit<'_> {
    pub fn set_row_security(&mut self, is_on: bool) -> Result<bool> {
        if is_on {
            policies::check_kind(&self.table)?;
        }
        let was_on = std::mem::replace(&mut self.table.row_security, is_on);
        let missing = file_indexes::missing(&self.table)?;
        for column in &missing {
            let (draft, rows) = (&mut self.draft, (self.rows.clone(), self.large));
            if file_indexes::add(self.context, draft, &mut self.table, column, rows)? {
                break;
            }
        }
        Ok(was_on != is_on || !missing.is_empty())
    }
}
