//! Conditional writes through other nodes, and across an upgrade.

use weir_protocol::{Consistency, Fault, Offset, Precondition, ReadFrom, Retention, TrimError, Unmet, WriteError};

use crate::support::{Place, append_text, create_text, name, scattered, until_led};

#[tokio::test(flavor = "multi_thread")]
async fn conditional_write_reports_outcome_on_every_node() {
    let (_places, nodes) = scattered().await;
    let stream = name("s");
    for streams in nodes.iter().map(weir_cluster::Node::streams) {
        let create = |precondition| streams.create_if(&stream, create_text(), Retention::default(), precondition);
        let incarnation = create(Precondition::default()).await.unwrap().incarnation;
        let at = |position| Precondition {
            incarnation,
            tail: Offset::new(position),
        };
        let append = |position| streams.append_if(&stream, append_text("ab"), at(position));
        let tail = append(0).await.unwrap().result.next_offset;
        assert_eq!(append(0).await, Err(WriteError::Unmet(Unmet::Tail(tail))));
        streams.delete_if(&stream, at(2)).await.unwrap();
        assert_eq!(create(at(0)).await, Err(WriteError::Unmet(Unmet::Incarnation(None))));
        let next = create(Precondition::default()).await.unwrap().incarnation;
        assert_eq!(append(0).await, Err(WriteError::Unmet(Unmet::Incarnation(next))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_enables_preconditions_and_keeps_incarnations() {
    let (mut place, stream) = (Place::new().await, name("s"));
    let node = place.open(|options| options.versions.newest = 4).await.unwrap();
    until_led(&node).await;
    node.streams().create(&stream, create_text()).await.unwrap();
    let head = node.streams().head(&stream, Consistency::Linearizable).await.unwrap();
    let precondition = Precondition {
        incarnation: Some(head.incarnation),
        tail: Some(Offset::ZERO),
    };
    let refused = node.streams().append_if(&stream, append_text("a"), precondition).await;
    assert_eq!(refused, Err(WriteError::Unmet(Unmet::Unsupported)));
    let refused = node
        .streams()
        .trim(&stream, ReadFrom::Now, Precondition::default())
        .await;
    assert!(matches!(
        refused,
        Err(WriteError::Failed(TrimError::Fault(Fault::Unsupported(_))))
    ));
    assert!(
        node.admin()
            .delete_policy("s")
            .await
            .unwrap_err()
            .to_string()
            .contains("cluster version 5")
    );
    node.close().await.unwrap();
    drop(node);

    let node = place.open(|_| {}).await.unwrap();
    until_led(&node).await;
    node.admin().upgrade().await.unwrap();
    let written = node.streams().append_if(&stream, append_text("a"), precondition).await;
    assert_eq!(written.unwrap().incarnation, Some(head.incarnation));
}
