//! Checks the definition of each type in `types/src/opaque/`.

use std::collections::BTreeSet;

use types::opaque::{OpaqueType, OpaqueValue};
use types::row;
use types::value::{DataType, Value};

#[test]
fn definitions_are_consistent() {
    let mut numbers = BTreeSet::new();
    for data_type in DataType::ALL {
        let DataType::Opaque(of) = data_type else {
            continue;
        };
        let definition = of.definition();
        let name = definition.sql;
        assert!(numbers.insert(definition.number), "{name}");
        assert_eq!(OpaqueType::by_oid(definition.oid), Some(of), "{name}");
        let results = definition.functions.iter().map(|function| &function.result);
        for named in results.chain(definition.implicit_from) {
            assert!(DataType::by_name(named).is_some(), "{name}: {named}");
        }
    }
}

#[test]
fn values_survive_all_their_forms() {
    for data_type in DataType::ALL {
        let DataType::Opaque(of) = data_type else {
            continue;
        };
        let json = serde_json::to_string(&data_type).expect("serializes");
        assert_eq!(
            serde_json::from_str::<DataType>(&json).ok(),
            Some(data_type)
        );
        let value = OpaqueValue::parse(of, of.definition().sample).expect("is valid");
        let bytes = value.bytes().to_vec();
        assert_eq!(
            OpaqueValue::parse(of, &value.to_string()),
            Ok(value.clone())
        );
        let binary = value.to_binary();
        assert_eq!(OpaqueValue::from_binary(of, &binary), Some(value.clone()));
        assert_eq!(OpaqueValue::from_bytes(of, bytes), Some(value.clone()));
        let value = Value::Opaque(value);
        assert_eq!(value.data_type(), Some(data_type));
        let after = Value::Int(7);
        let row = row::encode(1, [(1, &value), (2, &after)]);
        let mut found = Vec::new();
        row::decode_columns(&row, &[2], |_, value| found.push(value)).expect("is a row");
        assert_eq!(found, std::slice::from_ref(&after));
        assert_eq!(row::decode(&row), Ok(vec![(1, value), (2, after)]));
    }
}
