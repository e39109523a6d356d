//! Conditional writes through other nodes.

use weir_budget::Client;
use weir_protocol::{Offset, Precondition, Unmet, WriteError, WriteOptions};

use crate::support::{append_text, create_text, name, scattered};

#[tokio::test(flavor = "multi_thread")]
async fn conditional_write_reports_outcome_on_every_node() {
    let (_places, nodes) = scattered().await;
    let stream = name("s");
    for streams in nodes.iter().map(weir_cluster::Node::streams) {
        let create =
            |precondition| streams.create(Client::node(), &stream, create_text(), WriteOptions::from(precondition));
        let incarnation = create(Precondition::default()).await.unwrap().incarnation;
        let at = |position| Precondition {
            incarnation,
            tail: Offset::new(position),
        };
        let append = |position| streams.append(Client::node(), &stream, append_text("ab"), at(position).into());
        let tail = append(0).await.unwrap().result.next_offset;
        assert_eq!(append(0).await, Err(WriteError::Unmet(Unmet::Tail(tail))));
        streams.delete(Client::node(), &stream, at(2)).await.unwrap();
        assert_eq!(create(at(0)).await, Err(WriteError::Unmet(Unmet::Incarnation(None))));
        let next = create(Precondition::default()).await.unwrap().incarnation;
        assert_eq!(append(0).await, Err(WriteError::Unmet(Unmet::Incarnation(next))));
    }
}
