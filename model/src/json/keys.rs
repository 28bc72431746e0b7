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

/// Renames keys that differ from `T`'s fields only in case, at any depth. True if there were any.
pub(super) fn rename<T: JsonSchema + 'static>(value: &mut Value) -> bool {
    let (root, mut has_renamed) = (schema::<T>(), false);
    within(&root, &root, value, &mut |known, fields| {
        for key in Vec::from_iter(fields.keys().filter(|key| !known.contains_key(*key)).cloned()) {
            if let Some(field) = known.keys().find(|field| field.eq_ignore_ascii_case(&key))
                && !fields.contains_key(field)
                && let Some(value) = fields.remove(&key)
            {
                fields.insert(field.clone(), value);
                has_renamed = true;
            }
        }
    });
    has_renamed
}

/// The keys, at any depth, that are not fields of their type.
#[must_use]
pub fn unknown_keys<T: JsonSchema + 'static>(mut value: Value) -> Vec<String> {
    let (root, mut unknown) = (schema::<T>(), Vec::new());
    within(&root, &root, &mut value, &mut |known, fields| {
        unknown.extend(fields.keys().filter(|key| !known.contains_key(*key)).cloned());
    });
    unknown
}

/// Gets the properties of a schema and an object of that schema.
type Visitor<'a> = dyn FnMut(&Map<String, Value>, &mut Map<String, Value>) + 'a;

fn schema<T: JsonSchema + 'static>() -> Arc<Value> {
    let mut made = SCHEMAS.lock().unwrap_or_else(PoisonError::into_inner);
    let make = || {
        let settings = SchemaSettings::draft2020_12().for_deserialize();
        Arc::new(settings.into_generator().into_root_schema_for::<T>().to_value())
    };
    made.entry(TypeId::of::<T>()).or_insert_with(make).clone()
}

fn within(root: &Value, schema: &Value, value: &mut Value, visit: &mut Visitor<'_>) {
    if schema.is_null() || !(value.is_object() || value.is_array()) {
        return;
    }
    let target = schema["$ref"].as_str().and_then(|it| root.pointer(it.trim_start_matches('#')));
    let choices = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|it| schema[it].as_array());
    for schema in target.into_iter().chain(choices.flatten()) {
        within(root, schema, value, visit);
    }
    let known = &schema["properties"];
    if let (Value::Object(known), Value::Object(fields)) = (known, &mut *value) {
        visit(known, fields);
    }
    for (key, value) in value.as_object_mut().into_iter().flatten() {
        within(root, known.get(key).unwrap_or(&schema["additionalProperties"]), value, visit);
    }
    for item in value.as_array_mut().into_iter().flatten() {
        within(root, &schema["items"], item, visit);
    }
}
