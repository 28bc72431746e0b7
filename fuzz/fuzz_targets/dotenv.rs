//! Arbitrary text as an env file, in both formats.
#![no_main]

use compose::env_file::{Form, parse};
use compose::source::SourceId;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    for form in [Form::Raw, Form::Dotenv] {
        let mut problems = Vec::new();
        parse(text, SourceId(0), form, &|_| None, &mut problems);
    }
});
