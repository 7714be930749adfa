//! TLS between a driver and a node: the option `tls` of `[client]`.

use crate::variables::Variables;
use serde::{Deserialize, Deserializer, de::Error};
use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{self, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

/// How clients use TLS. All values are templates, and paths are relative to the definition.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The file with the CA certificates that may sign the certificates of nodes. With `None`, any
    /// certificate is accepted.
    ca: Option<String>,
    /// The name that clients request, and that the certificate must have; by default the address of the node.
    server_name: Option<String>,
    /// The file with the certificate of clients, and with its key if `key` is `None`.
    certificate: Option<String>,
    /// The file with the key of `certificate`.
    key: Option<String>,
}

impl Tls {
    /// Reads the option: `true`, `false` or a table.
    pub fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Tls>, D::Error> {
        let tls: Tls = match toml::Value::deserialize(deserializer)? {
            toml::Value::Boolean(false) => return Ok(None),
            toml::Value::Boolean(true) => Tls::default(),
            table @ toml::Value::Table(_) => {
                table.try_into().map_err(|error| Error::custom(format!("tls: {}", error.message())))?
            }
            other => {
                return Err(Error::custom(format!(
                    "tls = {other}: write true, or a table such as {{ ca = \"ca.pem\" }}"
                )));
            }
        };
        if tls.key.is_some() && tls.certificate.is_none() {
            return Err(Error::custom("tls has a `key`, but no `certificate`"));
        }
        Ok(Some(tls))
    }

    /// Makes the handshake with the node that has these variables.
    ///
    /// # Errors
    /// `PermissionDenied` if the options or the certificates are wrong, so that no later attempt can succeed.
    pub async fn connect(
        &self,
        stream: TcpStream,
        variables: &Variables,
    ) -> io::Result<TlsStream<TcpStream>> {
        let name = variables.render(self.server_name.as_deref().unwrap_or("{{ ip }}")).map_err(refused)?;
        let name = ServerName::try_from(name.clone())
            .map_err(|_| refused(format!("{name:?} is no name of a server")))?;
        let connector = TlsConnector::from(Arc::new(self.config(variables).map_err(refused)?));
        connector.connect(name, stream).await.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => refused(format!("the handshake failed: {error}")),
            _ => error,
        })
    }

    /// Builds the TLS configuration. It reads the files for each connection, because the nodes may create
    /// them.
    fn config(&self, variables: &Variables) -> Result<ClientConfig, String> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?;
        let builder = match &self.ca {
            None => builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate)),
            Some(file) => {
                let mut roots = RootCertStore::empty();
                for certificate in read_certificates(file, variables)? {
                    roots.add(certificate).map_err(|error| format!("{file}: {error}"))?;
                }
                builder.with_root_certificates(roots)
            }
        };

        let Some(certificate) = &self.certificate else { return Ok(builder.with_no_client_auth()) };
        let file = path_of(self.key.as_ref().unwrap_or(certificate), variables)?;
        let key = PrivateKeyDer::from_pem_file(&file)
            .map_err(|error| format!("cannot read a key from {}: {error}", file.display()))?;
        builder
            .with_client_auth_cert(read_certificates(certificate, variables)?, key)
            .map_err(|error| format!("{certificate}: {error}"))
    }
}

fn path_of(template: &str, variables: &Variables) -> Result<PathBuf, String> {
    Ok(variables.home.join(variables.render(template)?))
}

fn read_certificates(file: &str, variables: &Variables) -> Result<Vec<CertificateDer<'static>>, String> {
    let path = path_of(file, variables)?;
    let found = CertificateDer::pem_file_iter(&path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let found = found.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if found.is_empty() {
        return Err(format!("{} has no certificate in the format PEM", path.display()));
    }
    Ok(found)
}

fn refused(why: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("{why}; check `tls` of [client]"))
}

/// Accepts every certificate. The certificates of nodes under test are mostly self-signed, and lack the
/// addresses that a run chooses.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
