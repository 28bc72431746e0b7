//! The images of the services whose data comes to this node.

use http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use model::built_image::is_built;
use model::wire::volumes::NeededImage;
use transport::client::{HttpBody, full};

use super::engine::Engine;
use super::error::{Result, permanent};
use super::{Context, relay};
use crate::engine::ImageRequest;
use crate::engine::http::read;

/// Pulls what is missing, or else takes it from another node.
pub(super) async fn ensure(
    context: &Context,
    operation: u64,
    images: &[NeededImage],
) -> Result<()> {
    for NeededImage { reference, platform, auth } in images {
        let mut why = "no ready node has it".to_owned();
        if !is_built(reference) {
            let request = ImageRequest {
                image: reference.clone(),
                policy: "missing".to_owned(),
                platform: platform.clone(),
                auth: auth.clone(),
                ..ImageRequest::default()
            };
            why =
                context.engine.0.ensure_image(request).await.err().map_or(why, |it| it.to_string());
        }
        if !has(&context.engine, reference).await? {
            let missing = || permanent(format!("cannot get the image {reference}: {why}"));
            let archive = from_peer(context, operation, reference).await?.ok_or_else(missing)?;
            load(&context.engine, archive.map_err(Into::into).boxed()).await?;
            has(&context.engine, reference).await?.then_some(()).ok_or_else(missing)?;
        }
    }
    Ok(())
}

pub(super) async fn from_peer(
    context: &Context,
    operation: u64,
    reference: &str,
) -> Result<Option<Incoming>> {
    relay::open(context, operation, "image", full(serde_json::to_vec(reference)?)).await
}

pub(super) async fn has(engine: &Engine, reference: &str) -> Result<bool> {
    Ok(engine.find(Method::GET, &format!("/images/{reference}/json")).await?.is_some())
}

/// The engine reports failures with the status 200, so ask for the image afterwards.
pub(super) async fn load(engine: &Engine, archive: HttpBody) -> Result<()> {
    read(engine.open(Method::POST, "/images/load?quiet=1", archive).await?).await?;
    Ok(())
}
