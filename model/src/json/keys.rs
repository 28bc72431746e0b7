//! Normalises the case of JSON keys to that of the target type's fields.
//!
//! The type's JSON schema distinguishes fields from user-chosen names (labels, options). A key that
//! matches no field is unchanged.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value};

/// Schemas never change, so each is generated once.
static SCHEMAS: Mutex<BTreeMap<TypeId, Arc<Value>>> = Mutex::new(BTreeMap::new());

/// Renames keys that differ from `T`'s fields only in case, at any depth. Returns their number.
pub(super) fn rename<T: JsonSchema + 'static>(value: &mut Value) -> usize {
    let root = schema::<T>();
    within(&root, &root, value, &mut rename_fields)
}

/// The keys, at any depth, that are not fields of their type.
#[must_use]
pub fn unknown_keys<T: JsonSchema + 'static>(mut value: Value) -> Vec<String> {
    let (root, mut unknown) = (schema::<T>(), Vec::new());
    within(&root, &root, &mut value, &mut |known, fields| {
        unknown.extend(fields.keys().filter(|key| !known.contains_key(*key)).cloned());
        0
    });
    unknown
}

/// Gets the properties of a schema and an object of that schema; returns how many keys it renamed.
type Visitor<'a> = dyn FnMut(&Map<String, Value>, &mut Map<String, Value>) -> usize + 'a;

fn schema<T: JsonSchema + 'static>() -> Arc<Value> {
    let mut made = SCHEMAS.lock().unwrap_or_else(PoisonError::into_inner);
    let make = || {
        let settings = SchemaSettings::draft2020_12().for_deserialize();
        Arc::new(settings.into_generator().into_root_schema_for::<T>().to_value())
    };
    made.entry(TypeId::of::<T>()).or_insert_with(make).clone()
}

fn within(root: &Value, schema: &Value, value: &mut Value, visit: &mut Visitor<'_>) -> usize {
    if schema.is_null() || !(value.is_object() || value.is_array()) {
        return 0;
    }
    let mut renamed = 0;
    if let Some(place) = schema["$ref"].as_str() {
        let target = root.pointer(place.trim_start_matches('#')).unwrap_or(&Value::Null);
        renamed += within(root, target, value, visit);
    }
    for choice in ["anyOf", "oneOf", "allOf"] {
        for schema in schema[choice].as_array().into_iter().flatten() {
            renamed += within(root, schema, value, visit);
        }
    }
    match value {
        Value::Object(fields) => {
            let known = schema["properties"].as_object();
            renamed += known.map_or(0, |known| visit(known, fields));
            for (key, value) in fields {
                let known = known.and_then(|known| known.get(key));
                renamed +=
                    within(root, known.unwrap_or(&schema["additionalProperties"]), value, visit);
            }
        }
        Value::Array(items) => {
            renamed += items
                .iter_mut()
                .map(|item| within(root, &schema["items"], item, visit))
                .sum::<usize>();
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
    renamed
}

fn rename_fields(known: &Map<String, Value>, fields: &mut Map<String, Value>) -> usize {
    let meant = |key: &String| {
        let field = known.keys().find(|field| field.eq_ignore_ascii_case(key))?;
        Some((key.clone(), field.clone()))
    };
    let unknown = fields.keys().filter(|key| !known.contains_key(*key));
    let others: Vec<(String, String)> = unknown.filter_map(meant).collect();
    let mut renamed = 0;
    for (key, field) in others {
        if !fields.contains_key(&field)
            && let Some(value) = fields.remove(&key)
        {
            fields.insert(field, value);
            renamed += 1;
        }
    }
    renamed
}
