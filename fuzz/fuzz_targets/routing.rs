//! Request routing on a host's socket: the forwarded path is the one that was checked.
#![no_main]

use agent::socket::route::{for_engine, query, strip_version, who};
use http::{Method, Uri};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Some((method, path)) = text.split_once(' ') else { return };
    let (Ok(method), Ok(uri)) = (method.parse::<Method>(), path.parse::<Uri>()) else { return };
    let Ok(asked) = strip_version(&uri) else { return };
    let judged = who(&method, &asked.path);
    for key in ["force", "filters", "scope"] {
        let _ = query(&asked.path, key);
    }
    let passed = for_engine(&asked, Some((1, 24)), Some((1, 41)));
    let again: Uri = passed.parse().expect("what is passed on is a path");
    let again = stripped(&again);
    assert_eq!(again.path, asked.path, "{passed}");
    assert_eq!(who(&method, &again.path), judged);
});

fn stripped(uri: &Uri) -> agent::socket::route::VersionedPath {
    strip_version(uri).expect("a version that is spoken")
}
