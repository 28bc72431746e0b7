//! Reads and writes the labels of the cluster, which hold the settings of the ingress.

use model::spec::Labels;

use crate::client::Client;
use crate::commands::cluster::Swarm;

/// The labels, and the rest of the cluster's spec as it was read.
pub(crate) struct ClusterLabels {
    pub labels: Labels,
    cluster: Swarm,
}

impl ClusterLabels {
    pub async fn read(client: &Client) -> anyhow::Result<ClusterLabels> {
        let cluster: Swarm = client.get("/swarm").await?;
        let labels: Option<Labels> = serde_json::from_value(cluster.spec["Labels"].clone())?;
        Ok(ClusterLabels { labels: labels.unwrap_or_default(), cluster })
    }

    /// Fails if the cluster has been changed since it was read.
    pub async fn write(mut self, client: &Client) -> anyhow::Result<()> {
        self.cluster.spec["Labels"] = serde_json::to_value(self.labels)?;
        self.cluster.update(client, "").await.map(drop)
    }
}
