//! The same requests and responses through the proxy and through nginx. Both ends must see the same,
//! except as `docs/reference/limits.md` lists.

mod cases;
mod message;

use std::io::{BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use agent_core::net::routes::IngressBackend;
use futures_util::future::BoxFuture;
use http_proxy::Dialer;
use transport::Connection;

use crate::harness::Harness;
use cases::Case;
use message::Message;

const LIMIT: Duration = Duration::from_secs(60);
/// It streams, and has no limit that is tighter than the proxy's.
const NGINX: &str = "daemon off; master_process off; pid pid; error_log error.log; events {}
    http {
        access_log off; client_max_body_size 0; underscores_in_headers on; large_client_header_buffers 4 64k;
        client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
        server { listen unix:DIR/nginx; location / {
            proxy_pass http://unix:DIR/task; proxy_http_version 1.1; proxy_set_header Host $http_host;
            proxy_buffering off; proxy_request_buffering off; proxy_redirect off;
            proxy_buffer_size 64k; proxy_buffers 8 64k;
        } }
    }";

/// The request that the task got, and the response that the client got.
type Seen = (Option<Message>, Message);

/// The response for the next request, and then that request.
type Script = Arc<Mutex<(Vec<u8>, Option<Message>)>>;

struct Bench {
    directory: tempfile::TempDir,
    nginx: Child,
    script: Script,
    runtime: tokio::runtime::Runtime,
    harness: Harness,
}

struct SocketDialer(PathBuf);

impl Dialer for SocketDialer {
    fn dial<'a>(&'a self, _: &'a IngressBackend) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async { Ok(Box::new(tokio::net::UnixStream::connect(&self.0).await?) as _) })
    }
}

impl Bench {
    fn start() -> Option<Bench> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        let config = NGINX.replace("DIR", path.to_str().expect("text"));
        fs::write(path.join("nginx.conf"), config).expect("written");
        let start = |program| {
            let mut nginx = Command::new(program);
            nginx
                .args(["-c", "nginx.conf", "-e", "stderr", "-p"])
                .arg(path)
                .stdout(Stdio::null())
                .spawn()
        };
        let Ok(nginx) = start("nginx").or_else(|_| start("/usr/sbin/nginx")) else {
            test_kit::skip("nginx is not installed");
            return None;
        };
        let (script, listener) =
            (Script::default(), UnixListener::bind(path.join("task")).expect("bound"));
        let shared = script.clone();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let Ok(request) = Message::request(&mut BufReader::new(&stream)) else { continue };
                let response = std::mem::replace(
                    &mut *shared.lock().expect("no panic"),
                    (Vec::new(), Some(request)),
                )
                .0;
                let _ = stream.write_all(&response);
            }
        });
        let harness = Harness::dialing(
            SocketDialer(path.join("task")),
            &["upstream.retries=0", "upstream.eject_after=0"],
        );
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        Some(Bench { directory, nginx, script, runtime, harness })
    }

    fn through_nginx(&self, case: &Case) -> Seen {
        let began = Instant::now();
        let stream = loop {
            match UnixStream::connect(self.directory.path().join("nginx")) {
                Ok(stream) => break stream,
                Err(error) => assert!(began.elapsed() < LIMIT, "nginx does not listen: {error}"),
            }
            thread::yield_now();
        };
        self.exchange(&stream, case)
    }

    fn through_proxy(&self, case: &Case) -> Seen {
        let (client, server) = UnixStream::pair().expect("sockets");
        server.set_nonblocking(true).expect("set");
        let proxy = self.harness.proxy.clone();
        self.runtime.spawn(async {
            let server = tokio::net::UnixStream::from_std(server).expect("registered");
            proxy.serve(Box::new(server), [192, 0, 2, 1].into(), false).await;
        });
        self.exchange(&client, case)
    }

    fn exchange(&self, mut stream: &UnixStream, case: &Case) -> Seen {
        *self.script.lock().expect("no panic") = (case.response.clone(), None);
        stream.set_read_timeout(Some(LIMIT)).expect("set");
        // A refusal may come before the end.
        let _ = stream.write_all(&case.request);
        let response =
            Message::response(&mut BufReader::new(stream), case.request.starts_with(b"HEAD"));
        let request = self.script.lock().expect("no panic").1.take();
        (request.map(Message::end_to_end), response.expect("a response").end_to_end())
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        let _ = self.nginx.kill();
        let _ = self.nginx.wait();
    }
}

#[test]
fn generated_messages_arrive_as_through_nginx() {
    let Some(bench) = Bench::start() else { return };
    for seed in 0..400 {
        let case = cases::generate(seed);
        let (ours, theirs) = (bench.through_proxy(&case), bench.through_nginx(&case));
        let show = |(request, response): &Seen| {
            let all =
                request.iter().chain([response]).map(|it| (&it.start, &it.headers, it.body.len()));
            format!("{:?}", Vec::from_iter(all)).replace(&"x".repeat(1_000), "")
        };
        assert!(
            ours == theirs && ours.0.is_some(),
            "seed {seed}\n ours: {}\nnginx: {}",
            show(&ours),
            show(&theirs)
        );
    }
}

#[test]
fn unusual_messages_differ_from_nginx_only_as_listed() {
    let Some(bench) = Bench::start() else { return };
    let ok = "200 OK\r\nContent-Length: 0";
    // The request, the response, and for us and for nginx: what the task gets, and the status.
    for (request, response, ours, theirs) in [
        ("GET /a//b/../%63 HTTP/1.1", ok, "GET /a/c 200", "GET /a//b/../%63 200"),
        (
            "GET /?q={\"a\":<1>} HTTP/1.1",
            ok,
            "GET /?q={%22a%22:%3C1%3E} 200",
            "GET /?q={\\\"a\\\":<1>} 200",
        ),
        ("GET /100% HTTP/1.1", ok, "GET /100%25 200", " 400"),
        ("OPTIONS * HTTP/1.1", ok, " 200", " 400"),
        ("TRACE / HTTP/1.1", ok, "TRACE / 200", " 405"),
        ("GET http://a.org/a HTTP/1.1", ok, "GET /a 200", "GET /a 200"),
        ("GET / HTTP/1.0", ok, "GET / 200", "GET / 200"),
        ("GET / HTTP/1.1\r\nHost: b.org", ok, " 400", " 400"),
        ("GET / HTTP/1.1\r\nName : 1", ok, " 400", " 400"),
        ("POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2", ok, " 400", " 400"),
        ("POST / HTTP/1.1\r\nTransfer-Encoding: gzip", ok, " 400", " 501"),
        ("GET / HTTP/1.1", "200 OK\r\nA : 1\r\nContent-Length: 0", "GET / 200", "GET / 502"),
        ("GET / HTTP/1.1", "200 OK\r\nContent-Length: 1\r\nContent-Length: 2", "GET / 502", ""),
        (
            "GET / HTTP/1.1",
            "103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 204 None",
            "GET / 204",
            "",
        ),
    ] {
        let case = Case {
            request: format!("{request}\r\nHost: a.org\r\n\r\n").into(),
            response: format!("HTTP/1.1 {response}\r\nConnection: close\r\n\r\n").into(),
        };
        let show = |(request, response): Seen| {
            format!("{} {}", request.unwrap_or_default().start, response.start)
        };
        assert_eq!(show(bench.through_proxy(&case)), ours, "{request}");
        // What nginx does with that depends on its version.
        if !theirs.is_empty() {
            assert_eq!(show(bench.through_nginx(&case)), theirs, "nginx: {request}");
        }
    }
}
