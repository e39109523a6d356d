//! Which nodes are refused.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use tokio::net::TcpListener;
use tokio::sync::watch;
use weir_proto::peer::Frame;

use crate::peer::Network;
use crate::peer::link::{Introduction, Link};
use crate::peer::method::{CallError, Method, Status, TrafficClass};
use crate::peer::server::{Dispatch, Incoming, Reply, serve};
use crate::version::{Compatibility, Versions};

/// Responds to everything.
struct Open;

impl Dispatch for Open {
    fn accept(&self, _node: u64, _lane: TrafficClass) -> Box<dyn Incoming> {
        Box::new(Self)
    }
}

impl Incoming for Open {
    fn take(&mut self, _method: Method, _frame: Frame, reply: Reply) {
        tokio::spawn(reply.send(Status::Done, Bytes::from_static(b"yes")));
    }
}

#[tokio::test]
async fn server_refuses_other_clusters_and_versions() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let location = listener.local_addr().unwrap().to_string();
    let (_stop, stopped) = watch::channel(false);
    let ours = Arc::new(RwLock::new("ours".to_owned()));
    let upgraded = Arc::new(Compatibility::default());
    let running = Versions::KNOWN.newest;
    upgraded.note_running(running);
    tokio::spawn(serve(listener.into(), ours, upgraded, Arc::new(Open), stopped));
    let ask = async |cluster: &str, versions, method: Method| {
        let introduction = Introduction {
            filter: crate::peer::filter::no_filter(),
            cluster: cluster.to_owned(),
            node: 2,
            versions: Arc::new(Compatibility::new(versions)),
            network: Network::Tcp,
            names: Arc::default(),
            broken: Arc::default(),
        };
        let link = Link::open(
            &location,
            TrafficClass::Client,
            introduction,
            crate::limits::MAX_WAITING_FRAME_BYTES,
        );
        let frame = Frame {
            method: method as u32,
            ..Frame::default()
        };
        link.start(frame, Bytes::new()).unwrap().await.unwrap()
    };
    let yes = Ok(Bytes::from_static(b"yes"));
    assert_eq!(ask("ours", Versions::KNOWN, Method::Read).await, yes);
    assert_eq!(ask("", Versions::KNOWN, Method::Hello).await, yes);
    let refused = ask("", Versions::KNOWN, Method::Read).await;
    assert!(
        matches!(
            refused,
            Err(CallError::Refused {
                status: Status::Unavailable,
                ..
            })
        ),
        "{refused:?}"
    );
    let knowing = |oldest, newest| Versions { oldest, newest };
    for (cluster, versions, reason) in [
        ("theirs", Versions::KNOWN, "belongs to cluster ours"),
        ("ours", knowing(1, running - 1), "too old"),
        ("", knowing(1, running - 1), "too old"),
        ("ours", knowing(running + 1, running + 2), "too new"),
    ] {
        let refused = ask(cluster, versions, Method::Hello).await;
        assert!(
            matches!(&refused, Err(CallError::Unreachable(why)) if why.contains(reason)),
            "{refused:?}"
        );
    }
}
