//! Seeded requests and responses, as bytes.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

/// What a client sends, and what the task answers.
pub struct Case {
    pub request: Vec<u8>,
    pub response: Vec<u8>,
}

const METHODS: &[&str] =
    &["GET", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PROPFIND"];
const PATHS: &[&str] = &[
    "/",
    "/a/b.c",
    "/a%2Fb",
    "/caf%C3%A9/",
    "/a:b@c",
    "/a;v=1",
    "/(a),b=c",
    "/a%20b+c",
    "/~a/{b}|c",
];
const QUERIES: &[&str] =
    &["", "?", "?a=1&a=2", "?a[]={1}|^`", "?u=http://x/../y", "?%zz%", "?a=%2f+%41", "?caf\u{e9}"];
const REQUEST_HEADERS: &[&str] = &[
    "Accept: */*",
    "Accept-Encoding: gzip, br",
    "Authorization: Bearer a.b.c",
    "Cookie: a=1; b=\"2\"",
    "Content-Type: text/plain; charset=utf-8",
    "If-Match: \"1\", W/\"2\"",
    "If-None-Match: \"3\"",
    "Range: bytes=0-1,5-",
    "X-Twice: 1\r\nX-Twice: 2",
    "x-lower:\tspaced  ",
    "X_Underscore: 1",
    "X-Empty:",
    "X-Text: caf\u{e9}",
];
const STATUSES: &[u16] = &[200, 200, 201, 204, 206, 299, 301, 304, 401, 404, 418, 500];
const RESPONSE_HEADERS: &[&str] = &[
    "Cache-Control: no-store",
    "Content-Encoding: br",
    "Content-Type: application/x-thing",
    "ETag: \"4\"",
    "Location: /else?where",
    "Set-Cookie: a=1\r\nSet-Cookie: b=2; Path=/",
    "WWW-Authenticate: Basic realm=\"a\"",
    "x-amz-meta-ownerID: 1",
    "X-Empty:",
    "X-Text: caf\u{e9}",
];
const SIZES: &[usize] = &[0, 1, 1_000, 70_000, 300_000];

pub fn generate(seed: u64) -> Case {
    let rng = &mut StdRng::seed_from_u64(seed);
    let (method, path, query) = (pick(rng, METHODS), pick(rng, PATHS), pick(rng, QUERIES));
    let mut request = format!("{method} {path}{query} HTTP/1.1\r\nHost: a.org\r\n").into_bytes();
    headers(rng, REQUEST_HEADERS, &mut request);
    match rng.random_range(0..3) {
        0 => request.extend(b"\r\n"),
        framing => body(rng, framing == 1, &mut request),
    }
    let status = pick(rng, STATUSES);
    let mut response = format!("HTTP/1.1 {status} Any\r\nConnection: close\r\n").into_bytes();
    headers(rng, RESPONSE_HEADERS, &mut response);
    match rng.random_range(0..3) {
        _ if method == "HEAD" || [204, 304].contains(&status) => response.extend(b"\r\n"),
        0 => response.extend(b"\r\nuntil the connection ends"),
        framing => body(rng, framing == 1, &mut response),
    }
    Case { request, response }
}

fn pick<T: Copy>(rng: &mut StdRng, all: &[T]) -> T {
    *all.choose(rng).expect("not empty")
}

fn headers(rng: &mut StdRng, all: &[&str], out: &mut Vec<u8>) {
    for line in all.iter().filter(|_| rng.random_bool(0.3)) {
        out.extend(format!("{line}\r\n").bytes());
    }
    match rng.random_range(0..10) {
        0 => out.extend(format!("X-Large: {}\r\n", "x".repeat(30_000)).bytes()),
        1 => (0..200).for_each(|n| out.extend(format!("X-Many-{n}: {n}\r\n").bytes())),
        _ => {}
    }
}

fn body(rng: &mut StdRng, is_chunked: bool, out: &mut Vec<u8>) {
    let (size, first) = (pick(rng, SIZES), rng.random::<u8>());
    let bytes: Vec<u8> = (first..=u8::MAX).cycle().take(size).collect();
    if !is_chunked {
        out.extend(format!("Content-Length: {size}\r\n\r\n").bytes().chain(bytes));
        return;
    }
    out.extend(b"Transfer-Encoding: chunked\r\n\r\n");
    for chunk in bytes.chunks(rng.random_range(500..50_000)) {
        out.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
    }
    out.extend(b"0\r\n\r\n");
}
