//! Placement constraints.
#![no_main]

use libfuzzer_sys::fuzz_target;
use model::constraint::Constraint;
use model::object::Node;

fuzz_target!(|text: &str| {
    if let Ok(constraint) = text.parse::<Constraint>() {
        let _ = constraint.met_by(&Node::default());
    }
});
