//! Gives the rows of `generate_series` the type INT if its arguments are INTs. The rows of
//! DataFusion's function are always BIGINTs.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, Schema, SchemaRef};
use datafusion::catalog::Session;
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;

/// Returns the rows of a function in FROM, with PostgreSQL's type. `rows` are those of DataFusion's
/// function with this name and these arguments.
pub fn typed(name: &str, args: &[Expr], rows: Arc<dyn TableProvider>) -> Arc<dyn TableProvider> {
    let is_int = |arg: &Expr| match arg {
        Expr::Literal(ScalarValue::Int64(Some(number)), _) => i32::try_from(*number).is_ok(),
        _ => false,
    };
    match name == "generate_series" && args.iter().all(is_int) {
        // All numbers of the series are between the first and the last, which are INTs.
        true => Arc::new(IntSeries::new(rows)),
        false => rows,
    }
}

#[derive(Debug)]
struct IntSeries {
    numbers: Arc<dyn TableProvider>,
    schema: SchemaRef,
}

impl IntSeries {
    fn new(numbers: Arc<dyn TableProvider>) -> IntSeries {
        let fields = numbers.schema().fields().clone();
        let fields = fields.iter().map(|field| {
            let field: Field = field.as_ref().clone();
            field.with_data_type(ArrowType::Int32)
        });
        IntSeries {
            schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())),
            numbers,
        }
    }

    async fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let numbers = self.numbers.scan(state, projection, filters, limit).await?;
        let schema = numbers.schema();
        if schema.fields().is_empty() {
            return Ok(numbers);
        }
        let columns = schema.fields().iter().enumerate().map(|(at, field)| {
            let number: Arc<dyn PhysicalExpr> = Arc::new(Column::new(field.name(), at));
            let cast: Arc<dyn PhysicalExpr> =
                Arc::new(CastExpr::new(number, ArrowType::Int32, None));
            (cast, field.name().clone())
        });
        Ok(Arc::new(ProjectionExec::try_new(columns, numbers)?))
    }
}

impl TableProvider for IntSeries {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        self.numbers.table_type()
    }

    crate::scan_of!(IntSeries);
}
