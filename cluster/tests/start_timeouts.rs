//! Start timeouts across an upgrade.

use weir_protocol::service::WriteOptions;
use weir_protocol::{CreateError, CreateStreamResult, Fault, WriteError};

use crate::support::{Place, create_text, name, until_led};

#[tokio::test(flavor = "multi_thread")]
async fn start_timeout_waits_for_its_cluster_version() {
    let mut place = Place::new().await;
    let stream = name("s");
    let mut options = WriteOptions::default();
    options.writer_timeout = Some(60);
    options.start_timeout = Some(600);
    let node = place.open(|options| options.versions.newest = 8).await.unwrap();
    until_led(&node).await;
    let refused = node.streams().create_with(&stream, create_text(), options).await;
    let fault = Fault::Unsupported("Weir-Start-Timeout needs cluster version 9: finish the upgrade");
    assert_eq!(refused, Err(WriteError::Failed(CreateError::Fault(fault))));
    node.close().await.unwrap();
    drop(node);

    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.admin().upgrade().await.unwrap();
    let created = node.streams().create_with(&stream, create_text(), options).await;
    assert_eq!(created.unwrap().result.status, CreateStreamResult::Created);
}
