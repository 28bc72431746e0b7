//! An engine wrapper that records latencies and failures.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use hyper::body::Incoming;
use model::Millis;
use model::spec::Hook;
use serde_json::Value;
use transport::client::HttpBody;

use super::{ENGINE_FAILED, ENGINE_TOOK};
use crate::engine::create::CreateRequest;
use crate::engine::{
    ContainerEvent, ContainerRuntime, ContainerState, EngineError, HookResult, ImageRequest,
};
use crate::traces;

/// An instrumented [`ContainerRuntime`].
pub struct Measured(pub Arc<dyn ContainerRuntime>);

/// Awaits the result and records it under the operation's name.
async fn timed<T>(
    operation: &'static str,
    call: impl Future<Output = Result<T, EngineError>>,
) -> Result<T, EngineError> {
    let began = Instant::now();
    let mut spans = traces::engine(operation);
    let result = call.await;
    ENGINE_TOOK.observe(&[operation], began.elapsed().as_secs_f64());
    if let Err(error) = &result {
        let reason = match error {
            EngineError::Away { .. } => "away",
            EngineError::Silent(_) => "silent",
            EngineError::Refused { .. } => "refused",
        };
        ENGINE_FAILED.add(&[operation, reason], 1);
        spans.iter_mut().for_each(|span| span.fail(error.to_string()));
    }
    result
}

impl ContainerRuntime for Measured {
    fn expect_volume(&self, name: &str) {
        self.0.expect_volume(name);
    }

    fn ensure_image(&self, image_request: ImageRequest) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(timed("image", self.0.ensure_image(image_request)))
    }

    fn create(&self, request: CreateRequest) -> BoxFuture<'_, Result<ContainerState, EngineError>> {
        Box::pin(timed("create", self.0.create(request)))
    }

    fn start(&self, container: &str) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(timed("start", self.0.start(container)))
    }

    fn stop(
        &self,
        container: &str,
        grace: Option<Millis>,
    ) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(timed("stop", self.0.stop(container, grace)))
    }

    fn kill(&self, container: &str) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(timed("kill", self.0.kill(container)))
    }

    fn remove(&self, container: &str) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(timed("remove", self.0.remove(container)))
    }

    fn inspect(
        &self,
        container: &str,
    ) -> BoxFuture<'_, Result<Option<ContainerState>, EngineError>> {
        Box::pin(timed("inspect", self.0.inspect(container)))
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ContainerState>, EngineError>> {
        Box::pin(timed("list", self.0.list()))
    }

    fn watch(&self) -> BoxFuture<'_, Result<BoxStream<'static, ContainerEvent>, EngineError>> {
        Box::pin(timed("watch", self.0.watch()))
    }

    fn exec(&self, container: &str, hook: &Hook) -> BoxFuture<'_, Result<HookResult, EngineError>> {
        Box::pin(timed("exec", self.0.exec(container, hook)))
    }

    fn info(&self) -> BoxFuture<'_, Result<Value, EngineError>> {
        Box::pin(timed("info", self.0.info()))
    }

    fn request(
        &self,
        request: ::http::Request<HttpBody>,
    ) -> BoxFuture<'_, Result<::http::Response<Incoming>, EngineError>> {
        Box::pin(timed("request", self.0.request(request)))
    }
}
