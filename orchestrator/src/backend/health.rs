//! The cluster's health, for `/status` and for notifications.

use model::api::ClusterStatus;
use orchestrator_core::automation::acme::Renewals;
use orchestrator_core::diagnosis::{ingress, status};
use transport::certificate::validity;

use super::{ApiError, ApiResult, ClusterApi};
use crate::host::clock;

/// The status with all problems.
pub(crate) async fn assess(
    cluster: &dyn ClusterApi,
    renewals: Renewals,
) -> ApiResult<ClusterStatus> {
    let (state, members) = (cluster.read().await?, cluster.members());
    let now = clock().max(state.clock());
    // It visits every task, which must not hold up other requests.
    let status = tokio::task::spawn_blocking(move || {
        let ca = state.cluster().and_then(|cluster| validity(cluster.ca.cert_pem.as_bytes()));
        let routes =
            ingress::status(&state, &renewals, crate::site_certificates::parse, clock()).routes;
        status::assess(&state, &members, &routes, ca.map(|(_, expiry)| expiry), now)
    });
    status.await.map_err(ApiError::internal)
}
