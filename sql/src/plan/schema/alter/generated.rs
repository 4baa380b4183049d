//! Plans changes of generated columns.

use sql_catalog::failure::Result;
use sql_syntax::parse::columns_in;
use types::SqlState;
use types::ids::ColumnId;
use types::schema::Column;

use super::Edit;
use crate::plan::context::failed;

impl Edit<'_> {
    /// Drops the generated columns that depend on a dropped column.
    pub fn drop_generated_from(&mut self, column: ColumnId, cascade: bool) -> Result<()> {
        let uses = |other: &Column| -> types::Result<bool> {
            let expr = other.generated.as_deref();
            let columns = expr.map(|expr| columns_in(&self.table, expr)).transpose()?;
            Ok(columns.is_some_and(|columns| columns.contains(&column)))
        };
        let mut dependent = Vec::new();
        for other in &self.table.columns {
            if uses(other)? {
                dependent.push(other.name.clone());
            }
        }
        for name in dependent {
            if !cascade {
                let used = self
                    .table
                    .column(column)
                    .map_or("", |column| column.name.as_str());
                let message = format!(
                    "cannot drop column {used} of table {} because generated column {name} depends \
                     on it; add CASCADE to drop it too",
                    self.table.name
                );
                return Err(SqlState::DependentObjects.failed(message).into());
            }
            self.drop(&name, true, true)?;
        }
        Ok(())
    }

    pub fn drop_expression(&mut self, name: &str, if_exists: bool) -> Result<bool> {
        let missing = self.missing(name);
        let table = self.table.name.clone();
        let column = self.table.columns.iter_mut().find(|c| c.name == name);
        let column = column.ok_or(missing)?;
        if column.generated.take().is_some() {
            return Ok(true);
        }
        if if_exists {
            return Ok(false);
        }
        let message =
            format!("column \"{name}\" of relation \"{table}\" is not a stored generated column");
        Err(failed(message).into())
    }
}
