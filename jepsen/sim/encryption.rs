//! Encrypted connections between nodes.
//!
//! ring takes its randomness from the system, past the simulation. So the ciphertext of a seed differs from run to run. Its
//! lengths do not, as all Ed25519 signatures have the same one, and the trace has what is encrypted.

use std::io;
use std::time::Duration;

use futures_util::stream;
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, PKCS_ED25519, date_time_ymd,
};

use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use turmoil::net::TcpListener;
use weir_cluster::{Connection, PeerListener};
use weir_tls::MembersTls;

use crate::network::{Local, Traced};
use crate::paced::Paced;

/// From this seed on, nodes encrypt what they send each other.
pub const FIRST_SEED: u64 = 1_000_000_000;

const NAME: &str = "weir-node";

/// As in production.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const QUEUE: usize = 16;

/// An Ed25519 key in PKCS #8, without its 32 bytes (RFC 8410).
const KEY_PREFIX: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

fn key(byte: u8) -> Result<KeyPair, rcgen::Error> {
    let der = [&KEY_PREFIX[..], &[byte; 32]].concat();
    KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(der), &PKCS_ED25519)
}

fn params(names: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    // The simulated time begins there.
    params.not_before = date_time_ymd(1970, 1, 1);
    Ok(params)
}

/// The certificate of all nodes, always the same.
///
/// # Errors
/// Never.
pub fn tls() -> Result<MembersTls, Box<dyn std::error::Error>> {
    let (authority, own) = (key(1)?, key(2)?);
    let mut of_authority = params(Vec::new())?;
    of_authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authorities = of_authority.self_signed(&authority)?.pem();
    let mut of_node = params(vec![NAME.to_owned()])?;
    of_node.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = of_node.signed_by(&own, &Issuer::new(of_authority, authority))?;
    let contents = [certificate.pem(), own.serialize_pem(), authorities];
    Ok(MembersTls::fixed(&contents.map(String::into_bytes), NAME)?)
}

impl Local for TlsStream<Paced> {
    fn port(&self) -> u16 {
        self.get_ref().0.port()
    }
}

/// Does the handshake of a connection to another node.
pub(crate) async fn connect(tls: &MembersTls, stream: Paced) -> io::Result<Box<dyn Connection>> {
    let stream = tls.connect(stream).await?;
    Ok(Box::new(Traced(TlsStream::from(stream))))
}

/// Accepts connections. Handshakes run side by side, as some never end.
pub(crate) fn listen(listener: TcpListener, tls: MembersTls) -> PeerListener {
    let (accepted, queue) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept().await.and_then(|(stream, _)| Paced::new(stream)) {
            let (tls, accepted) = (tls.clone(), accepted.clone());
            tokio::spawn(async move {
                if let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
                    let connection: Box<dyn Connection> = Box::new(Traced(TlsStream::from(stream)));
                    // If the node takes no more, it is closing.
                    let _ = accepted.send(connection).await;
                }
            });
        }
    });
    let incoming = stream::unfold(queue, |mut queue| async move { Some((Ok(queue.recv().await?), queue)) });
    PeerListener::Other(Box::pin(incoming))
}
