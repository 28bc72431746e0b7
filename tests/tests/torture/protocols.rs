//! Just enough of each database's protocol to store numbers and read them back.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::cluster::{http, http_to_host};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub enum Protocol {
    Postgres,
    Redis,
    Etcd,
    /// That of `app.py`, behind a route for this domain.
    App(String),
}

type Stream = BufReader<TcpStream>;

/// Must be dropped after an error: a late answer would be taken for the next one.
pub enum Connection {
    Postgres(Stream),
    Redis(Stream),
    Etcd { address: String },
    App { domain: String, address: String },
}

impl Connection {
    pub fn open(protocol: &Protocol, address: &str) -> Result<Self> {
        Ok(match protocol {
            Protocol::Postgres => {
                let mut stream = connect(address)?;
                // The startup message of protocol 3.0.
                postgres(&mut stream, b"", b"\0\x03\0\0user\0postgres\0\0")?;
                sql(&mut stream, "CREATE TABLE IF NOT EXISTS writes (id bigint PRIMARY KEY)")?;
                Self::Postgres(stream)
            }
            Protocol::Redis => Self::Redis(connect(address)?),
            Protocol::Etcd => Self::Etcd { address: address.to_owned() },
            Protocol::App(domain) => {
                Self::App { domain: domain.clone(), address: address.to_owned() }
            }
        })
    }

    /// Succeeds only if the server has acknowledged the write.
    pub fn write(&mut self, id: u64) -> Result<()> {
        match self {
            Self::Postgres(stream) => {
                sql(stream, &format!("INSERT INTO writes VALUES ({id})")).map(drop)
            }
            Self::Redis(stream) => redis(stream, &format!("SADD writes {id}")).map(drop),
            // Keys are sent in Base64, and any eight digits are valid as that.
            Self::Etcd { address } => {
                etcd(address, "/v3/kv/put", &json!({"key": format!("{id:08}")})).map(drop)
            }
            Self::App { domain, address } => {
                app(domain, address, "POST", &format!("/{id}")).map(drop)
            }
        }
    }

    pub fn read_all(&mut self) -> Result<BTreeSet<u64>> {
        let ids = match self {
            Self::Postgres(stream) => sql(stream, "SELECT id FROM writes")?,
            Self::Redis(stream) => {
                let count = redis(stream, "SMEMBERS writes")?;
                // Each member follows a line with its length.
                (0..count)
                    .map(|_| line(stream).and_then(|_| line(stream)))
                    .collect::<Result<_>>()?
            }
            Self::Etcd { address } => {
                let all = json!({"key": "AA==", "range_end": "AA==", "keys_only": true});
                let answer = etcd(address, "/v3/kv/range", &all)?;
                let pairs = answer["kvs"].as_array().into_iter().flatten();
                pairs.filter_map(|pair| pair["key"].as_str().map(str::to_owned)).collect()
            }
            Self::App { domain, address } => app(domain, address, "GET", "/rows")?
                .split_whitespace()
                .map(str::to_owned)
                .collect(),
        };
        ids.iter().map(|id| id.parse().with_context(|| format!("the id {id:?}"))).collect()
    }
}

/// Whether the member of etcd refuses or closes connections. A slow one does not count.
pub fn is_etcd_stopped(address: &str) -> bool {
    http("GET", address, "/version", None).is_err_and(|error| {
        let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
        !matches!(kind, Some(ErrorKind::TimedOut | ErrorKind::WouldBlock))
    })
}

fn connect(address: &str) -> Result<Stream> {
    let stream = TcpStream::connect_timeout(&address.parse()?, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(BufReader::new(stream))
}

fn sql(stream: &mut Stream, query: &str) -> Result<Vec<String>> {
    postgres(stream, b"Q", format!("{query}\0").as_bytes())
}

/// Sends a message, and returns the rows of one column that come before `ReadyForQuery`.
fn postgres(stream: &mut Stream, tag: &[u8], body: &[u8]) -> Result<Vec<String>> {
    let length = u32::try_from(body.len() + 4)?.to_be_bytes();
    stream.get_mut().write_all(&[tag, &length, body].concat())?;
    let mut rows = Vec::new();
    loop {
        let mut head = [0; 5];
        stream.read_exact(&mut head)?;
        let [tag, length @ ..] = head;
        let mut body = vec![0; usize::try_from(u32::from_be_bytes(length).saturating_sub(4))?];
        stream.read_exact(&mut body)?;
        match tag {
            // The value follows the number of columns and its own length.
            b'D' => rows.push(String::from_utf8(body.split_off(6))?),
            b'E' => bail!("{}", String::from_utf8_lossy(&body).replace('\0', " ")),
            b'Z' => return Ok(rows),
            _ => {}
        }
    }
}

/// Sends a command, and returns the integer or the length of the array that answers it.
fn redis(stream: &mut Stream, command: &str) -> Result<usize> {
    stream.get_mut().write_all(format!("{command}\r\n").as_bytes())?;
    let answer = line(stream)?;
    Ok(answer.strip_prefix([':', '*']).with_context(|| answer.clone())?.parse()?)
}

fn line(stream: &mut Stream) -> Result<String> {
    let mut line = String::new();
    stream.read_line(&mut line)?;
    Ok(line.strip_suffix("\r\n").context("the connection was closed")?.to_owned())
}

fn etcd(address: &str, path: &str, request: &Value) -> Result<Value> {
    let answer = http("POST", address, path, Some(request))?;
    ensure!(answer.status == 200, "{}", answer.body);
    answer.json()
}

fn app(domain: &str, address: &str, method: &str, path: &str) -> Result<String> {
    let answer = http_to_host(domain, TIMEOUT, method, address, path, None)?;
    ensure!(answer.status == 200, "{} {}", answer.status, answer.body.trim());
    let length = ("content-length".to_owned(), answer.body.len().to_string());
    ensure!(answer.headers.contains(&length), "the response broke off");
    Ok(answer.body)
}
