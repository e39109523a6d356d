//! Forks between groups with replicas on different nodes. Every node gives the same responses.

use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::{
    Consistency, Create, CreateStreamResult, ForkRequest, HeadError, Offset, Precondition, Read, ReadFrom, WriteOptions,
};
use weir_test_kit::wait::eventually_async;

use crate::support::{append, create_text, name, read_all, scattered};

fn fork(source: &str, offset: u64, sub_offset: u64) -> Create {
    Create {
        content_type: None,
        fork: Some(ForkRequest {
            source: name(source),
            offset: Offset::new(offset),
            sub_offset,
        }),
        ..create_text()
    }
}

async fn head(node: &Node, stream: &str) -> Result<(), HeadError> {
    let head = node
        .streams()
        .head(Client::node(), &name(stream), Consistency::Linearizable)
        .await;
    head.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forks_between_groups_on_different_nodes() {
    let (_places, nodes) = scattered().await;
    let node = |number: usize| &nodes[number % 3];
    node(0)
        .streams()
        .create(Client::node(), &name("0"), create_text(), WriteOptions::default())
        .await
        .unwrap();
    append(node(0), "0", "zero").await;
    // Each fork has the previous one as its source. Ten of them are spread over six groups, so most inherit data from
    // another group.
    let mut expected = "zero".to_owned();
    for at in 1..10_usize {
        let (source, own) = ((at - 1).to_string(), at.to_string());
        let end = expected.len() as u64;
        let create = fork(&source, end, 0);
        let created = node(at)
            .streams()
            .create(Client::node(), &name(&own), create.clone(), WriteOptions::default())
            .await
            .unwrap();
        assert_eq!(
            (created.result.status, created.result.next_offset.position()),
            (CreateStreamResult::Created, end)
        );
        append(node(at + 1), &own, &own).await;
        expected.push_str(&own);
        for number in 0..3 {
            assert_eq!(read_all(node(number), &own, Consistency::Linearizable).await, expected);
            let again = node(number)
                .streams()
                .create(Client::node(), &name(&own), create.clone(), WriteOptions::default())
                .await
                .unwrap();
            assert_eq!(again.result.status, CreateStreamResult::AlreadyExists);
        }
    }
    // A fork of the youngest stream ends inside a message of the oldest.
    let create = fork("9", 0, 3);
    node(2)
        .streams()
        .create(Client::node(), &name("cut"), create, WriteOptions::default())
        .await
        .unwrap();
    for number in 0..3 {
        assert_eq!(read_all(node(number), "cut", Consistency::Eventual).await, "zer");
        let read = Read {
            from: ReadFrom::At(Offset::new(2).unwrap()),
            max_bytes: 4,
            consistency: Consistency::Linearizable,
            renews: false,
        };
        let result = node(number)
            .streams()
            .read(Client::node(), &name("9"), read)
            .await
            .unwrap();
        let bytes: Vec<u8> = result.value.value.into_chunks().concat();
        assert_eq!(bytes, b"ro12");
    }
    for at in 0..10_usize {
        node(at)
            .streams()
            .delete(Client::node(), &name(&at.to_string()), Precondition::default())
            .await
            .unwrap();
    }
    assert_eq!(head(node(1), "0").await, Err(HeadError::Gone));
    assert_eq!(read_all(node(0), "cut", Consistency::Linearizable).await, "zer");
    node(0)
        .streams()
        .delete(Client::node(), &name("cut"), Precondition::default())
        .await
        .unwrap();
    // The leaders' background tasks release one source after the other.
    for at in (0..10).rev() {
        let name = at.to_string();
        eventually_async("a hidden source is collected", || async {
            head(node(at), &name).await == Err(HeadError::NotFound)
        })
        .await;
    }
}
