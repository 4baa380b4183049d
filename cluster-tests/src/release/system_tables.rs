//! Describes the system tables as a program sees them with `SELECT *`.

use serde_json::Value;

use crate::Cluster;

/// Returns a line for each table, with the names and the types of its columns in their order.
pub async fn describe(cluster: &Cluster) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
    let root = cluster.root().await;
    let mut lines = Vec::new();
    for table in root.rows("SHOW TABLES IN system").await {
        let name = format!("system.{}", text(&table["table_name"]));
        let result = root.ok(&format!("SELECT * FROM {name} LIMIT 0")).await;
        let columns = result["schema"].as_array().expect("a query has columns");
        let columns: Vec<String> = columns
            .iter()
            .map(|column| format!("{} {}", text(&column["name"]), text(&column["data_type"])))
            .collect();
        lines.push(format!("{name}: {}", columns.join(", ")));
    }
    lines
}
