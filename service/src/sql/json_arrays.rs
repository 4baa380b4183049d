//! Decides whether an array in the parameters of an HTTP request is an SQL array or a JSON value.
//! Only the statement tells: `[]` is `{}` as an SQL array, which is an object for a JSON column.

use std::sync::Arc;

use sql::{Param, Parsed};
use types::Result;
use types::value::{DataType, Value};

use super::bound::JsonArray;
use super::describe::DescribeRequest;
use super::{BoundStatement, RequestState, SqlService};
use crate::call::Call;

impl SqlService {
    /// Returns the request with JSON texts for the arrays that stand in the place of JSON values.
    /// To save the time, it leaves the arrays of a query as they are unless they are empty. Others
    /// are no valid JSON then, so the query fails.
    pub(super) async fn with_json_arrays(
        &self,
        request: &Arc<BoundStatement>,
        statements: &Parsed,
        (call, state): (&Call, &RequestState),
    ) -> Result<Arc<BoundStatement>> {
        let mut request = Arc::clone(request);
        let arrays = request.arrays.clone();
        for arrays in arrays.chunk_by(|a, b| a.statement == b.statement) {
            let at = arrays[0].statement;
            let is_empty = |array: &JsonArray| array.json[1..].trim_start() == "]";
            let needs_types =
                |statement: &&sql::Statement| !statement.is_read() || arrays.iter().any(is_empty);
            let Some(statement) = statements.get(at).filter(needs_types) else {
                continue;
            };
            let view = self.consensus.local_view();
            let session = self.planning.session(&view, call, state)?;
            let (asked, statement) = (DescribeRequest::default(), [statement.clone()].into());
            let described = self.plan_description(&view, session, &asked, call, &statement);
            // The statement reports its errors when it runs.
            let Ok(described) = described.await else {
                continue;
            };
            let is_json = |array: &&JsonArray| {
                described.params.get(array.param) == Some(&DataType::Json)
                    && !described.array_params.contains(&array.param)
            };
            for array in arrays.iter().filter(is_json) {
                let json = Param::from(Value::Text(array.json.clone()));
                Arc::make_mut(&mut request).params_of_mut(at)[array.param] = json;
            }
        }
        Ok(request)
    }
}
