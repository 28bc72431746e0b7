//! Parsers for values: durations, sizes, CPU shares, command lines, images, ports, volumes. Each
//! takes a string, returns a value or an error, and knows nothing about files.

pub mod cpus;
pub mod image;
pub mod port;
pub mod size;
pub mod volume;
pub mod words;

pub use model::duration;

/// What is before the first `separator` and, if there is one, what follows it.
pub(crate) fn split_optional(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}
