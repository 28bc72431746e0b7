//! Visitors of the site: readers and writers that never retry, and a browser tab with its stream.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::cluster::http_to_host;
use serde_json::{Value, json};

pub const DOMAIN: &str = "notes.example.test";
/// Longer than the ingress holds a request.
const TIMEOUT: Duration = Duration::from_secs(40);
/// Between two requests of one client.
const PAUSE: Duration = Duration::from_millis(100);

/// Ends when dropped.
pub struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Vec<Result<Duration>>>>,
    events: mpsc::Receiver<()>,
}

/// Reads the notes through the route of a node, or adds one.
pub fn request(node: &str, note: Option<&Value>, limit: Duration) -> Result<Value> {
    let method = if note.is_some() { "POST" } else { "GET" };
    let answer = http_to_host(DOMAIN, limit, method, node, "/notes", note)
        .with_context(|| format!("{method} at {node}"))?;
    let reason = answer.body.lines().next().unwrap_or_default();
    ensure!(answer.status < 300, "{method} at {node}: {} {reason}", answer.status);
    answer.json()
}

impl Load {
    /// Returns when the stream is open.
    pub fn start(nodes: &[String]) -> Result<Self> {
        let (sender, events) = mpsc::sync_channel(0);
        let mut load = Self { stop: Arc::default(), clients: Vec::new(), events };
        for node in nodes {
            // The ingress must not repeat a POST, so no retry can hide a broken connection.
            for note in [None, Some(json!({"text": "buy more milk"}))] {
                let (node, stop) = (node.clone(), Arc::clone(&load.stop));
                load.clients.push(thread::spawn(move || visit(&node, note.as_ref(), &stop)));
            }
        }
        let (node, stop) = (nodes.first().context("no nodes")?.clone(), Arc::clone(&load.stop));
        thread::spawn(move || {
            // A stream ends with its task, and a browser opens it again.
            while !stop.load(Ordering::Relaxed) {
                if let Err(error) = listen(&node, &sender, &stop) {
                    println!("the stream broke: {error:#}");
                }
                thread::sleep(Duration::from_secs(1));
            }
        });
        load.next_event()?;
        Ok(load)
    }

    pub fn next_event(&self) -> Result<()> {
        self.events.recv_timeout(TIMEOUT).context("the stream has no events")
    }

    /// Fails if a request was lost.
    pub fn finish(mut self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let results: Vec<_> =
            self.clients.drain(..).flat_map(|client| client.join().expect("no panic")).collect();
        let slowest = results.iter().flatten().max().copied().unwrap_or_default();
        let lost: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
        println!("{} requests, {} lost, the slowest took {slowest:.1?}", results.len(), lost.len());
        let examples: Vec<_> = lost.iter().take(4).map(|error| format!("{error:#}")).collect();
        ensure!(lost.is_empty(), "{} requests were lost: {}", lost.len(), examples.join("; "));
        Ok(())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn visit(node: &str, note: Option<&Value>, stop: &AtomicBool) -> Vec<Result<Duration>> {
    let (started, mut results) = (Instant::now(), Vec::new());
    while !stop.load(Ordering::Relaxed) {
        let began = Instant::now();
        let result = request(node, note, TIMEOUT).map(|_| began.elapsed());
        results.push(result.with_context(|| format!("sent after {:.1?}", began - started)));
        thread::sleep(PAUSE);
    }
    results
}

fn listen(node: &str, events: &mpsc::SyncSender<()>, stop: &AtomicBool) -> Result<()> {
    let mut stream = TcpStream::connect_timeout(&node.parse()?, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    write!(
        stream,
        "GET /events HTTP/1.1\r\nHost: {DOMAIN}\r\nAccept: text/event-stream\r\n\
         Connection: close\r\n\r\n"
    )?;
    for line in BufReader::new(stream).lines().take_while(|_| !stop.load(Ordering::Relaxed)) {
        if line?.starts_with("data:") {
            // Dropped unless the test waits for one, so that an old event proves nothing.
            let _ = events.try_send(());
        }
    }
    Ok(())
}
