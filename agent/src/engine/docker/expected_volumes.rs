//! Refuses a container whose volume was removed between its move or restore and its first use.
//!
//! Until then no container protects it from a prune, and the engine would create an empty one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use http::Method;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use transport::client::encoded;

use super::{EngineError, EngineResult, QUERY_TIMEOUT, UnixEndpoint, if_found};

/// By then the managers have heard of a removal, and keep tasks waiting themselves.
const LIFETIME: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(super) struct ExpectedVolumes(Mutex<BTreeMap<String, Instant>>);

impl ExpectedVolumes {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        let mut all = self.0.lock();
        all.retain(|_, since| since.elapsed() < LIFETIME);
        all
    }

    pub(super) fn add(&self, name: &str) {
        self.lock().insert(name.to_owned(), Instant::now());
    }

    pub(super) async fn check(&self, engine: &UnixEndpoint, create: &Value) -> EngineResult<()> {
        for mount in create["HostConfig"]["Mounts"].as_array().map_or(&[][..], Vec::as_slice) {
            let Some(name) = mount["Source"].as_str().filter(|it| self.lock().contains_key(*it))
            else {
                continue;
            };
            let path = format!("/volumes/{}", encoded(name));
            if if_found(engine.call(Method::GET, &path, None, QUERY_TIMEOUT).await)?.is_none() {
                let message = format!(
                    "volume {name} was removed right after its data came here, so the task would start empty"
                );
                return Err(EngineError::Refused { status: 400, message });
            }
            self.lock().remove(name);
        }
        Ok(())
    }
}
