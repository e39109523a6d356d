//! Opens connections to other nodes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use weir_cluster::{Connect, Connection, Network};

use super::connection::{Report, Trusted};
use super::trust::{Trust, ended, withdrawn};
use crate::failure_log::FailureLog;

#[derive(Clone)]
pub(super) struct Dialer {
    trust: watch::Receiver<Trust>,
    refusals: Arc<FailureLog>,
}

impl Dialer {
    pub(super) fn new(trust: watch::Receiver<Trust>) -> Self {
        let refusals = Arc::default();
        Self { trust, refusals }
    }

    async fn dial(self, address: String) -> io::Result<Box<dyn Connection>> {
        let trust = self.trust.borrow().clone();
        let mut failure = None;
        for proof in &trust.proofs {
            match proof.connect(connect(&address).await?).await {
                Ok(stream) => {
                    let stream = stream.into();
                    let withdrawn = withdrawn(self.trust, proof, &stream);
                    let what = "another node rejects this node's certificate";
                    let report: Report = Box::new(move |error| self.refusals.record(what, &address, error));
                    return Ok(Trusted::boxed(stream, withdrawn, Some(report)));
                }
                Err(error) => failure = Some(error),
            }
        }
        // A node with a wrong proof must fail now. Otherwise it would work until the cluster requires proofs.
        if trust.dials_unproven() && !failure.as_ref().is_some_and(weir_tls::is_certificate_error) {
            let ended = ended(self.trust, Trust::dials_unproven);
            return Ok(Trusted::boxed(connect(&address).await?, ended, None));
        }
        let Some(failure) = failure else {
            return Err(io::Error::other("this node has no proof of membership"));
        };
        let what = "TLS connection to another node failed; all nodes need the same auth_token_file, or certificates \
                    from the same CA";
        self.refusals.record(what, &address, &failure);
        Err(failure)
    }
}

async fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl Connect for Dialer {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        Box::pin(self.clone().dial(address.to_owned()))
    }

    fn look_up(&self, address: &str) -> Option<BoxFuture<'static, io::Result<Vec<SocketAddr>>>> {
        Network::Tcp.look_up(address)
    }

    fn fails_on_tls(&self, address: &str) -> BoxFuture<'static, bool> {
        let connected = self.connect(address);
        Box::pin(async move {
            // The other node refuses a certificate after the handshake. Otherwise it begins with its settings of HTTP/2.
            let first_byte = async { connected.await?.read_u8().await };
            // A proxy in front of a node that is gone closes the connection instead.
            let first_byte = first_byte.await;
            first_byte.is_err_and(|error| error.kind() == io::ErrorKind::InvalidData)
        })
    }
}
