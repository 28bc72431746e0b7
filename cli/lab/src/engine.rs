//! The few calls to a Docker API that a lab needs, over a Unix socket, one connection each.
//!
//! HTTP/1.0 on purpose: the answer ends with the connection, so nothing has to be decoded.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use serde::Deserialize;

/// The timeout for a small engine response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A Docker API at a socket.
pub(super) struct EngineApi {
    socket: PathBuf,
}

/// One line of the progress that an engine reports while it loads images.
#[derive(Deserialize)]
struct Progress {
    stream: Option<String>,
    error: Option<String>,
}

impl EngineApi {
    pub(super) fn at(socket: PathBuf) -> Self {
        Self { socket }
    }

    /// Whether it answers.
    pub(super) fn answers(&self) -> bool {
        self.get("/_ping").is_ok()
    }

    /// Its version, `28.5.2`.
    ///
    /// From a header of the ping: `/version` runs other programs to get their versions.
    pub(super) fn version(&self) -> anyhow::Result<String> {
        let answer = self.get("/_ping")?;
        let server = answer.server.context("an answer without the engine's name")?;
        version_in(&server).with_context(|| format!("no version in {server}"))
    }

    /// Whether the host is an active member of a cluster.
    pub(super) fn is_in_cluster(&self) -> anyhow::Result<bool> {
        let body = self.get("/info")?.body;
        let info: serde_json::Value = serde_json::from_reader(body).context("cannot read /info")?;
        Ok(info["Swarm"]["LocalNodeState"].as_str().context("cannot read /info")? == "active")
    }

    /// Whether it has an image of this name.
    pub(super) fn has_image(&self, name: &str) -> bool {
        self.get(&format!("/images/{name}/json")).is_ok()
    }

    /// Writes images as an archive.
    pub(super) fn save_images(&self, names: &[String], to: &mut File) -> anyhow::Result<()> {
        let names: Vec<_> = names.iter().map(|name| format!("names={name}")).collect();
        let stream = self.connect(None)?;
        let mut answer = request(stream, "GET", &format!("/images/get?{}", names.join("&")), None)?;
        io::copy(&mut answer.body, to).context("the archive was cut off")?;
        Ok(())
    }

    /// Loads an archive and returns the engine's output.
    pub(super) fn load_images(&self, archive: File) -> anyhow::Result<Vec<String>> {
        let stream = self.connect(None)?;
        let mut answer = request(stream, "POST", "/images/load", Some(archive))?;
        let mut text = Vec::new();
        match answer.body.read_to_end(&mut text) {
            // The engine has responded and closed the connection without reading the archive's
            // trailing zeros.
            Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
            other => _ = other?,
        }
        let mut printed = Vec::new();
        for line in serde_json::Deserializer::from_slice(&text).into_iter::<Progress>() {
            let line = line.context("cannot read the engine's answer")?;
            if let Some(error) = line.error {
                bail!("{error}");
            }
            printed.extend(line.stream.map(|text| text.trim().to_owned()));
        }
        anyhow::ensure!(!printed.is_empty(), "the engine named no image that it loaded");
        Ok(printed)
    }

    fn get(&self, path: &str) -> anyhow::Result<EngineAnswer> {
        request(self.connect(Some(RESPONSE_TIMEOUT))?, "GET", path, None)
    }

    fn connect(&self, within: Option<Duration>) -> anyhow::Result<UnixStream> {
        let stream = UnixStream::connect(&self.socket)
            .with_context(|| format!("cannot connect to {}", self.socket.display()))?;
        stream.set_read_timeout(within)?;
        Ok(stream)
    }
}

/// A successful response.
struct EngineAnswer {
    /// The name and version of the program that answers.
    server: Option<String>,
    body: BufReader<UnixStream>,
}

fn request(
    mut stream: UnixStream,
    method: &str,
    path: &str,
    body: Option<File>,
) -> anyhow::Result<EngineAnswer> {
    let length = body.as_ref().map(File::metadata).transpose()?.map_or(0, |file| file.len());
    let head = format!(
        "{method} {path} HTTP/1.0\r\nHost: docker\r\nContent-Type: application/x-tar\r\n\
         Content-Length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes())?;
    let sent = body.map_or(Ok(0), |mut file| io::copy(&mut file, &mut stream));
    let mut body = BufReader::new(stream);
    // An engine that stopped reading has usually sent the reason.
    let (status, server) = match (read_head(&mut body), sent) {
        (Ok(head), _) => head,
        (Err(_), Err(error)) => return Err(error).context("the engine stopped reading"),
        (Err(error), Ok(_)) => return Err(error),
    };
    if !(200..300).contains(&status) {
        let mut printed = Vec::new();
        // Show what was received before the connection broke.
        let _ = body.read_to_end(&mut printed);
        let printed = String::from_utf8_lossy(&printed);
        bail!("{method} {path} was answered with {status}: {}", printed.trim());
    }
    Ok(EngineAnswer { server, body })
}

/// The status, and the server's name; the body is left.
fn read_head(answer: &mut impl BufRead) -> anyhow::Result<(u16, Option<String>)> {
    let mut line = String::new();
    answer.read_line(&mut line)?;
    let status = line.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.with_context(|| format!("not an HTTP answer: {}", line.trim()))?;
    let mut server = None;
    while !line.trim().is_empty() {
        line.clear();
        answer.read_line(&mut line)?;
        if let Some((name, value)) = line.split_once(':')
            && name.eq_ignore_ascii_case("server")
        {
            server = Some(value.trim().to_owned());
        }
    }
    Ok((status, server))
}

/// The number in `Docker/28.5.2+dfsg4 (linux)` or `Docker version 28.5.2, build …`.
pub(super) fn version_in(text: &str) -> Option<String> {
    let from = text.find(|c: char| c.is_ascii_digit())?;
    let number = text[from..].split(|c: char| c != '.' && !c.is_ascii_digit()).next()?;
    Some(number.to_owned())
}

/// The socket of the engine that runs on the machine itself.
pub(super) fn machines_own() -> PathBuf {
    let named = std::env::var("DOCKER_HOST").ok();
    let named = named.as_deref().and_then(|host| host.strip_prefix("unix://"));
    Path::new(named.unwrap_or("/var/run/docker.sock")).to_owned()
}

#[cfg(test)]
mod tests {
    use std::io::Seek;

    use super::*;

    #[test]
    fn the_status_is_read_and_the_body_is_left() {
        let mut answer = BufReader::new(&b"HTTP/1.0 404 Not Found\r\nA: b\r\n\r\nbody"[..]);
        assert_eq!(read_head(&mut answer).expect("a head"), (404, None));
        let mut rest = String::new();
        answer.read_to_string(&mut rest).expect("text");
        assert_eq!(rest, "body");
    }

    #[test]
    fn an_answer_that_is_not_http_is_an_error() {
        assert!(read_head(&mut &b""[..]).is_err());
        assert!(read_head(&mut &b"hello\n"[..]).is_err());
    }

    #[test]
    fn the_version_is_found_in_an_engines_name() {
        let mut answer = &b"HTTP/1.0 200 OK\r\nServer: Docker/28.5.2+dfsg4 (linux)\r\n\r\nOK"[..];
        let (_, server) = read_head(&mut answer).expect("a head");
        assert_eq!(version_in(&server.expect("a name")).as_deref(), Some("28.5.2"));
        assert_eq!(version_in("Docker version 26.1.5, build 411e817").as_deref(), Some("26.1.5"));
        assert_eq!(version_in("nothing"), None);
    }

    /// Loads an archive into an engine that reads `taken` bytes of the request, answers and is gone.
    fn load(taken: usize, answer: &'static str) -> anyhow::Result<Vec<String>> {
        let directory = tempfile::tempdir().expect("a directory");
        let socket = directory.path().join("docker.sock");
        let listener = std::os::unix::net::UnixListener::bind(&socket).expect("binds");
        let engine = std::thread::spawn(move || {
            let (mut client, _) = listener.accept().expect("a client");
            client.read_exact(&mut vec![0; taken]).expect("a request");
            client.write_all(answer.as_bytes()).expect("answers");
        });
        let mut archive = tempfile::tempfile().expect("a file");
        archive.write_all(&[0; 4 << 20]).expect("writes");
        archive.rewind().expect("rewinds");
        let outcome = EngineApi::at(socket).load_images(archive);
        engine.join().expect("no panic");
        outcome
    }

    #[test]
    fn an_engine_need_not_read_an_archive_to_its_end() {
        const LOADED: &str = "HTTP/1.0 200 OK\r\n\r\n{\"stream\":\"Loaded image: x:1\\n\"}\r\n";
        // Part of the archive is on its way, or all of it but a few zeros is read.
        for taken in [1 << 20, 4 << 20] {
            assert_eq!(load(taken, LOADED).expect("it is loaded"), ["Loaded image: x:1"]);
        }
    }

    #[test]
    fn engine_reply_is_reported_after_early_close() {
        let full = "HTTP/1.0 500 Internal Server Error\r\n\r\n{\"message\":\"disk full\"}";
        for (answer, told) in [(full, "disk full"), ("", "stopped reading")] {
            let error = load(1 << 20, answer).expect_err("not loaded").to_string();
            assert!(error.contains(told), "{error}");
        }
        let nothing = "HTTP/1.0 200 OK\r\n\r\n";
        assert!(load(1 << 20, nothing).is_err(), "no image was named");
    }
}
