//! A stub of the engine endpoints that commands use: volumes, and commands in containers.
//!
//! A command in a container here writes its arguments to standard output, `warned` to standard
//! error, then echoes its input, and exits with code 7.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// What the engine remembers.
#[derive(Clone, Default)]
pub struct FakeEngine {
    pub volumes: Arc<Mutex<BTreeMap<String, Value>>>,
    /// Containers that are here.
    pub containers: Arc<Mutex<Vec<String>>>,
    /// Commands that were made, by id.
    pub commands: Arc<Mutex<BTreeMap<String, Value>>>,
    pub registries: Arc<Mutex<Registries>>,
}

/// What registries say to the engine.
#[derive(Default)]
pub struct Registries {
    /// A letter for the digest of each image.
    pub digests: BTreeMap<String, char>,
    /// The letter of the build that every container of the cluster runs.
    pub running: Option<char>,
    /// Images that were asked for, with the login.
    pub asked: Vec<(String, Option<String>)>,
}

fn missing(what: &str) -> Response {
    (StatusCode::NOT_FOUND, Json(json!({ "message": format!("No such {what}") }))).into_response()
}

impl FakeEngine {
    pub fn router(&self) -> Router {
        Router::new()
            .route("/distribution/{*image}", get(distribution))
            .route("/images/{*image}", get(image))
            .route("/containers/{id}/json", get(container))
            .route("/volumes", get(volumes))
            .route("/volumes/create", post(create_volume))
            .route("/volumes/{name}", get(inspect_volume).delete(remove_volume))
            .route("/containers/{id}/exec", post(create_exec))
            .route("/exec/{id}/start", post(start_exec))
            .route("/exec/{id}/json", get(inspect_exec))
            .with_state(self.clone())
    }
}

async fn distribution(
    State(engine): State<FakeEngine>,
    Path(image): Path<String>,
    headers: HeaderMap,
) -> Response {
    let image = image.trim_end_matches("/json").to_owned();
    let login = headers.get("x-registry-auth").and_then(|it| it.to_str().ok()).map(str::to_owned);
    let mut registries = engine.registries.lock().expect("no panic");
    registries.asked.push((image.clone(), login));
    match registries.digests.get(&image) {
        Some(letter) => {
            let digest = digest(*letter);
            Json(json!({"Descriptor": {"digest": digest}, "Platforms": []})).into_response()
        }
        None => missing(&format!("image: {image}")),
    }
}

fn digest(letter: char) -> String {
    format!("sha256:{}", letter.to_string().repeat(64))
}

/// An engine that has the image of every digest, under the same id.
async fn image(Path(image): Path<String>) -> Response {
    let digest = image.trim_end_matches("/json").split_once('@').map(|(_, digest)| digest);
    Json(json!({ "Id": digest })).into_response()
}

async fn container(State(engine): State<FakeEngine>) -> Response {
    let running = engine.registries.lock().expect("no panic").running;
    Json(json!({ "Image": running.map(digest) })).into_response()
}

async fn volumes(State(engine): State<FakeEngine>) -> Json<Value> {
    let volumes: Vec<Value> = engine.volumes.lock().expect("no panic").values().cloned().collect();
    Json(json!({"Volumes": volumes, "Warnings": null}))
}

async fn create_volume(State(engine): State<FakeEngine>, Json(body): Json<Value>) -> Response {
    let name = body["Name"].as_str().expect("a name").to_owned();
    let volume = json!({
        "Name": name, "Driver": body["Driver"], "Labels": body["Labels"], "Scope": "local",
        "Options": body["DriverOpts"],
    });
    engine.volumes.lock().expect("no panic").insert(name, volume.clone());
    (StatusCode::CREATED, Json(volume)).into_response()
}

async fn inspect_volume(State(engine): State<FakeEngine>, Path(name): Path<String>) -> Response {
    match engine.volumes.lock().expect("no panic").get(&name) {
        Some(volume) => Json(volume.clone()).into_response(),
        None => missing(&format!("volume: {name}")),
    }
}

async fn remove_volume(State(engine): State<FakeEngine>, Path(name): Path<String>) -> Response {
    match engine.volumes.lock().expect("no panic").remove(&name) {
        Some(_) => StatusCode::NO_CONTENT.into_response(),
        None => missing(&format!("volume: {name}")),
    }
}

async fn create_exec(
    State(engine): State<FakeEngine>,
    Path(id): Path<String>,
    Json(body): Json<Value>,
) -> Response {
    if !engine.containers.lock().expect("no panic").contains(&id) {
        return missing(&format!("container: {id}"));
    }
    engine.commands.lock().expect("no panic").insert("e1".to_owned(), body);
    (StatusCode::CREATED, Json(json!({"Id": "e1"}))).into_response()
}

/// The command `forever` outlives its stream.
async fn inspect_exec(State(engine): State<FakeEngine>, Path(id): Path<String>) -> Json<Value> {
    let commands = engine.commands.lock().expect("no panic");
    let runs = commands.get(&id).is_some_and(|exec| exec["Cmd"][0] == "forever");
    Json(json!({"ExitCode": (!runs).then_some(7)}))
}

async fn start_exec(
    State(engine): State<FakeEngine>,
    Path(id): Path<String>,
    request: Request,
) -> Response {
    let command = engine.commands.lock().expect("no panic").get(&id).cloned();
    let command = command.expect("it was made");
    tokio::spawn(async move {
        let upgraded = hyper::upgrade::on(request).await.expect("an upgrade");
        let mut stream = TokioIo::new(upgraded);
        let words: Vec<&str> =
            command["Cmd"].as_array().expect("words").iter().filter_map(Value::as_str).collect();
        stream.write_all(&frame(1, words.join(" ").as_bytes())).await.expect("written");
        stream.write_all(&frame(2, b"warned")).await.expect("written");
        if command["AttachStdin"] == true {
            let mut input = Vec::new();
            stream.read_to_end(&mut input).await.expect("read until the client half-closes");
            stream.write_all(&frame(1, &input)).await.expect("written");
        }
        stream.shutdown().await.expect("closed");
    });
    Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header("connection", "Upgrade")
        .header("upgrade", "tcp")
        .body(Body::empty())
        .expect("a response")
}

fn frame(stream: u8, bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).expect("short");
    [&[stream, 0, 0, 0][..], &length.to_be_bytes(), bytes].concat()
}
