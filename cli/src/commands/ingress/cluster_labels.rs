//! Reads and writes the labels of the cluster, which hold the settings of the ingress.

use model::spec::Labels;
use serde_json::Value;

use crate::client::Client;

/// The labels, and the rest of the cluster's spec as it was read.
pub(crate) struct ClusterLabels {
    pub labels: Labels,
    cluster: Value,
}

impl ClusterLabels {
    pub async fn read(client: &Client) -> anyhow::Result<ClusterLabels> {
        let cluster: Value = client.get("/swarm").await?;
        let labels: Option<Labels> = serde_json::from_value(cluster["Spec"]["Labels"].clone())?;
        Ok(ClusterLabels { labels: labels.unwrap_or_default(), cluster })
    }

    /// Fails if the cluster has been changed since it was read.
    pub async fn write(mut self, client: &Client) -> anyhow::Result<()> {
        self.cluster["Spec"]["Labels"] = serde_json::to_value(self.labels)?;
        let path = format!("/swarm/update?version={}", self.cluster["Version"]["Index"]);
        let _: Value = client.post(&path, &self.cluster["Spec"]).await?;
        Ok(())
    }
}
