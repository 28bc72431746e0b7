//! This manager's certificate and key, and its server and client TLS settings.

use std::io;
use std::path::Path;
use std::sync::Arc;

use model::object::NodeTrust;
use model::wire::start::{CA_CERT, NODE_CERT, NODE_KEY};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig};
use transport::certificate::Subject;
use transport::identity::{Identity as NodeIdentity, IdentityError, read};
use transport::tls::{ALPN_H2, provider};

use super::client::ConnectionClass;
use crate::host::write_secret;

/// ALPN of connections that carry Raft: still HTTP/2, but served on Raft's thread.
pub(super) const ALPN_RAFT: &[u8] = b"swarmctl-raft";

/// This manager's identity.
pub struct Identity {
    pub subject: Subject,
    /// Its issuer and its trusted roots.
    pub trust: NodeTrust,
    /// A client certificate is optional, but must be from this cluster's root and currently valid.
    pub(super) server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    raft_client: Arc<ClientConfig>,
    /// Certificate, key and roots.
    pub(crate) pems: [String; 3],
}

impl Identity {
    /// The identity of the files in `data_dir`.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn load(data_dir: &Path) -> Result<Identity, IdentityError> {
        let read = |file| read(&data_dir.join(file));
        Identity::new(&read(NODE_CERT)?, &read(NODE_KEY)?, &read(CA_CERT)?)
    }

    /// Writes the identity to `data_dir`, each file atomically, readable by its owner only.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn store(&self, data_dir: &Path) -> io::Result<()> {
        self.files()
            .iter()
            .try_for_each(|(file, pem)| write_secret(&data_dir.join(file), pem.as_bytes()))
    }

    /// Builds an identity from PEM data: the host's certificate chain, its key, and the root certificates.
    ///
    /// # Errors
    /// [`IdentityError::Invalid`] when one of them does not read or they do not belong together.
    pub fn new(cert_pem: &str, key_pem: &str, ca_pem: &str) -> Result<Identity, IdentityError> {
        let node = NodeIdentity::new(cert_pem, key_pem, ca_pem)?;
        let server = server_config(&node)
            .map_err(|why| IdentityError::Invalid { what: "the certificate or its key", why })?;
        let client = node.client_config();
        let mut raft_client = ClientConfig::clone(&client);
        raft_client.alpn_protocols = vec![ALPN_RAFT.to_vec()];
        Ok(Identity {
            subject: node.subject,
            trust: node.trust,
            server: Arc::new(server),
            client,
            raft_client: Arc::new(raft_client),
            pems: [cert_pem, key_pem, ca_pem].map(str::to_owned),
        })
    }

    /// Its files in the data directory. The certificate comes last, because readers watch it.
    pub(crate) fn files(&self) -> [(&'static str, &str); 3] {
        let [cert, key, ca] = &self.pems;
        [(CA_CERT, ca), (NODE_KEY, key), (NODE_CERT, cert)]
    }

    /// How this host calls others: with its certificate, and only those that have one of the root.
    #[must_use]
    pub fn client_config(&self, class: ConnectionClass) -> Arc<ClientConfig> {
        match class {
            ConnectionClass::Raft => self.raft_client.clone(),
            ConnectionClass::Api | ConnectionClass::Streams => self.client.clone(),
        }
    }
}

fn server_config(node: &NodeIdentity) -> Result<ServerConfig, String> {
    let roots = Arc::new(node.roots.clone());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
        .allow_unauthenticated()
        .build()
        .map_err(|e| e.to_string())?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?
        .with_client_cert_verifier(verifier)
        .with_single_cert(node.chain.clone(), node.key.clone_key())
        .map_err(|e| e.to_string())?;
    config.alpn_protocols = vec![ALPN_H2.to_vec(), ALPN_RAFT.to_vec()];
    // A resumed session would not verify the client's certificate again.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
