//! Leads a request through the other folders.
//!
//! | file | contents |
//! |---|---|
//! | `front_end` | the service, and how it is set up |
//! | `middleware` | around every request: checks of its head, CORS, security headers, metrics |
//! | `pipeline` | authenticates and admits it |
//! | `dispatch` | calls its handler |
//! | `bulk/` | one request that appends to many streams, whose items pass the pipeline again |

pub(crate) mod bulk;
mod dispatch;
pub(crate) mod front_end;
mod middleware;
mod pipeline;

use std::io;

use futures_util::future::BoxFuture;
use tokio::net::TcpListener;
use weir_tls::ClientsTls;

use self::front_end::FrontEnd;
use crate::connection::drain::Drained;
use crate::connection::http::ConnectionLimits;
use crate::connection::serve::serve;
use crate::connection::shutdown::ShutdownSignal;
use crate::observe::Observed;

/// [`serve`] for the client port. It is not generic, so that this crate compiles it, at the same time as the cluster's.
pub fn serve_clients(
    listener: TcpListener,
    tls: Option<ClientsTls>,
    service: Observed<Drained<FrontEnd>>,
    shutdown: ShutdownSignal,
    limits: ConnectionLimits,
) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(serve(listener, tls, service, shutdown, limits))
}
