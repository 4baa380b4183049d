use serde_json::json;

use super::*;
use crate::results::{DataType, MessageRange, Receipt, SchemaField};

#[test]
fn the_fields_of_a_request_keep_their_order() {
    let text = concat!(
        r#"{"sql":"SELECT $1","params":["x",null,1.5,true],"param_types":["TEXT"],"#,
        r#""json_params":[null],"statements":[],"namespace_id":"demo","next":{},"script":true,"#,
        r#""row_security":false,"claim_id":"a","consumer_id":"b","column_types":true}"#
    );
    let request: SqlRequest = serde_json::from_str(text).unwrap();
    assert_eq!(request.params.as_ref().unwrap().len(), 4);
    assert_eq!(serde_json::to_string(&request).unwrap(), text);
}

#[test]
fn a_number_keeps_its_digits() {
    let text = r#"{"sql":"SELECT $1","params":[983.3767172194025,99999999999999.99990]}"#;
    let request: SqlRequest = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_string(&request).unwrap(), text);
    let text = r#"{"rows":[[983.3767172194025]],"row_count":1}"#;
    let result: ResultSet = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_string(&result).unwrap(), text);
}

#[test]
fn request_fields_may_be_left_out_null_or_unknown() {
    let text = r#"{"sql":"SELECT 1","params":null,"namespace_id":null,"serialization":"x"}"#;
    let request: SqlRequest = serde_json::from_str(text).unwrap();
    assert_eq!(request, SqlRequest::new("SELECT 1"));
    assert_eq!(
        serde_json::to_string(&request).unwrap(),
        r#"{"sql":"SELECT 1"}"#
    );
}

#[test]
fn rows() {
    let result = ResultSet {
        schema: Some(vec![SchemaField {
            name: "id".into(),
            data_type: DataType::Text,
            index: 0,
            flags: vec!["pk".into(), "nn".into()],
            pg_type: None,
            pg_modifier: None,
            pg_fields: Vec::new(),
        }]),
        rows: Some(vec![vec![json!("01HS")]]),
        row_count: 1,
        as_user: Some("alice".into()),
        ..ResultSet::default()
    };
    let response: SqlResponse = SqlResponse {
        status: Status::Success,
        results: vec![result],
        took: 1.25,
        error: None,
        next: None,
    };
    let text = serde_json::to_string(&response).unwrap();
    assert_eq!(
        text,
        concat!(
            r#"{"status":"success","results":[{"schema":[{"name":"id","data_type":"Text","#,
            r#""index":0,"flags":["pk","nn"]}],"rows":[["01HS"]],"row_count":1,"#,
            r#""as_user":"alice"}],"took":1.25}"#
        )
    );
}

#[test]
fn an_empty_result_differs_from_no_result() {
    let empty: ResultSet = ResultSet {
        rows: Some(Vec::new()),
        ..ResultSet::default()
    };
    assert_eq!(
        serde_json::to_string(&empty).unwrap(),
        r#"{"rows":[],"row_count":0}"#
    );
    let none: ResultSet = ResultSet::default();
    assert_eq!(serde_json::to_string(&none).unwrap(), r#"{"row_count":0}"#);
}

#[test]
fn write() {
    let result = ResultSet {
        row_count: 1,
        message: Some("Inserted 1 row(s)".into()),
        receipt: Some(Receipt {
            index: 9,
            messages: vec![MessageRange {
                topic_id: "demo.events".into(),
                partition_id: 0,
                first_offset: 4,
                count: 1,
            }],
        }),
        ..ResultSet::default()
    };
    let text = serde_json::to_string(&result).unwrap();
    assert_eq!(
        text,
        concat!(
            r#"{"row_count":1,"message":"Inserted 1 row(s)","receipt":{"index":9,"#,
            r#""messages":[{"topic_id":"demo.events","partition_id":0,"first_offset":4,"#,
            r#""count":1}]}}"#
        )
    );
    assert_eq!(serde_json::from_str::<ResultSet>(&text).unwrap(), result);
}

#[test]
fn data_types() {
    use DataType::*;
    let plain = [
        (Boolean, "Boolean"),
        (SmallInt, "SmallInt"),
        (Int, "Int"),
        (BigInt, "BigInt"),
        (Float, "Float"),
        (Double, "Double"),
        (Text, "Text"),
        (Timestamp, "Timestamp"),
        (Date, "Date"),
        (DateTime, "DateTime"),
        (Time, "Time"),
        (Interval, "Interval"),
        (Json, "Json"),
        (Bytes, "Bytes"),
        (Uuid, "Uuid"),
        (File, "File"),
        (Array, "Array"),
        (Numeric, "Numeric"),
    ];
    for (data_type, name) in plain {
        assert_eq!(serde_json::to_value(data_type).unwrap(), json!(name));
    }
    let decimal = serde_json::to_string(&Decimal {
        precision: 10,
        scale: 2,
    })
    .unwrap();
    assert_eq!(decimal, r#"{"Decimal":{"precision":10,"scale":2}}"#);
}
