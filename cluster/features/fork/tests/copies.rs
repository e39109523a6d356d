//! A backup copies one group after the other, while forks are created and deleted, and subscriptions run.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::TryStreamExt as _;

use super::*;
use weir_bucket::Folder;
use weir_subscription::{Acknowledgement, Config, Subscription};

use crate::operations::backup::{Manifest, Provenance, Restore, group_file, verify_group};

async fn copy(world: &World, backup: &Path, number: u64) {
    let group = world.streams().router.groups()[usize::try_from(number).unwrap()].id();
    let pieces = world.node.admin().backups.backup(group).await.unwrap();
    let pieces: Vec<Bytes> = pieces.try_collect().await.unwrap();
    std::fs::write(group_file(backup, group), pieces.concat()).unwrap();
}

/// A new cluster from the copies, and the forks that it lacks.
async fn restored(world: &World, backup: &Path) -> (World, BTreeSet<StreamName>) {
    let cluster = world.node.admin().overview.status().await.cluster;
    let files = (1..=GROUPS).map(|group| verify_group(backup, &cluster, group, |_| {}).unwrap());
    let manifest = Manifest {
        groups: files.collect(),
        cluster,
        begun_at: String::new(),
        replication_factor: 1,
        tokens: Vec::new(),
        provenance: Provenance::default(),
    };
    manifest.write(backup).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let restored = Restore::new(Folder::directory(backup)).run(dir.path()).unwrap();
    let node = open(dir.path(), &world.clock).await;
    let new = World {
        node,
        clock: Arc::clone(&world.clock),
        dir,
        last_fork_id: AtomicU64::new(0),
    };
    (new, restored.left_out.into_iter().collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_omits_forks_created_or_deleted_during_backup() {
    let world = World::new().await;
    let [early, late] = [("early", 1), ("late", 6)].map(|(name, group)| world.name(name, group));
    let [kept, came, went, beside] = ["kept", "came", "went", "beside"].map(|name| world.name(name, 4));
    let far = world.name("far", 0);
    for source in [&early, &late] {
        world.made(source, text()).await;
        world.append(source, &["ab", "c"]).await;
    }
    world.made(&kept, fork(&early, Some(1), 0)).await;
    world.made(&went, fork(&late, Some(2), 0)).await;
    world.made(&beside, fork(&went, Some(1), 0)).await;
    world.made(&far, fork(&went, Some(1), 0)).await;
    world.delete(&late).await;

    let backup = tempfile::tempdir().unwrap();
    for number in 0..GROUPS {
        match number {
            // The source of this fork has been copied already.
            3 => world.made(&came, fork(&early, Some(1), 0)).await,
            // The source of these forks has not been copied yet, and is removed with them.
            5 => {
                for fork in [&went, &beside, &far] {
                    world.delete(fork).await;
                }
                world.settle_all().await;
                assert_eq!(world.head(&late).await, Err(HeadError::NotFound));
            }
            _ => {}
        }
        copy(&world, backup.path(), number).await;
    }
    let (new, left_out) = restored(&world, backup.path()).await;
    assert_eq!(
        left_out,
        BTreeSet::from([came.clone(), went.clone(), beside.clone(), far.clone()])
    );
    assert_eq!(
        (new.all(&early).await, new.all(&kept).await),
        ("abc".into(), "a".into())
    );
    new.settle_all().await;
    for gone in [&late, &came, &went, &beside, &far] {
        assert_eq!(new.head(gone).await, Err(HeadError::NotFound), "{gone}");
    }
    // Their names are free, and the source that is left is kept for its one fork.
    new.made(&came, fork(&kept, Some(1), 0)).await;
    assert_eq!(new.all(&came).await, "a");
    new.delete(&came).await;
    assert_eq!(new.references().await.len(), 1);
    new.delete(&kept).await;
    new.settle_all().await;
    new.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_rewatches_streams_copied_during_wake() {
    let world = World::new().await;
    let (early, late) = (world.name("early", 1), world.name("late", 6));
    let group_of = |id: &str| world.streams().router.control_group(id).unwrap().id();
    let own = world.streams().router.groups()[4].id();
    let id = (0..)
        .map(|number| format!("s{number}"))
        .find(|id| group_of(id) == own)
        .unwrap();
    let streams = [&early, &late];
    for stream in streams {
        world.made(stream, text()).await;
    }
    let wakes = Create {
        content_type: Some(ContentType::parse("application/json").unwrap()),
        ..text()
    };
    let wake_stream = world.name("wakes", 7);
    world.made(&wake_stream, wakes).await;
    let config = Config {
        wake_stream: Some(wake_stream.to_string()),
        streams: streams.map(ToString::to_string).into(),
        lease_ttl_ms: 60_000,
        ..Config::default()
    };
    let subscriptions = world.node.subscriptions();
    subscriptions
        .create(Client::node(), None, &id, config, "http://weir.example/v1/stream")
        .await
        .unwrap();
    let all_watched = async || loop {
        let subscription = subscriptions.get(Client::node(), &id).await.unwrap();
        if subscription.links.values().all(|link| link.watched) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let backup = tempfile::tempdir().unwrap();
    all_watched().await;
    for stream in streams {
        world.append(stream, &["x"]).await;
    }
    let work = async |acked: &StreamName, position: u64| {
        let claimed = subscriptions
            .claim(Client::node(), None, None, &id, "w".to_owned())
            .await
            .unwrap();
        let said = Acknowledgement {
            wake_id: claimed.subscription.wake.clone().unwrap().id,
            generation: claimed.subscription.generation,
            acks: vec![(acked.clone(), Offset::new(position).unwrap())],
            done: true,
        };
        subscriptions
            .acknowledge(Client::node(), &id, &claimed.token, said, false)
            .await
            .unwrap();
    };
    for number in 0..GROUPS {
        if number == 3 {
            // The first stream is copied while nobody watches it, and the subscription afterwards.
            work(&early, 1).await;
            work(&late, 1).await;
            all_watched().await;
        }
        if number == 5 {
            // The last one is copied when it is watched no more, and the wake stream has events of later wakes.
            for position in 2..5 {
                world.append(&late, &["y"]).await;
                work(&late, position).await;
            }
            world.append(&late, &["y"]).await;
            let is_announced = |subscription: Subscription| subscription.wake.is_some_and(|wake| wake.announced > 0);
            while !is_announced(subscriptions.get(Client::node(), &id).await.unwrap().value) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        copy(&world, backup.path(), number).await;
    }
    let events = async |world: &World| {
        let wakes = world
            .streams()
            .head(Client::node(), &wake_stream, Consistency::Linearizable)
            .await;
        wakes.unwrap().next_offset
    };
    let events_before = events(&world).await;
    let (new, _) = restored(&world, backup.path()).await;
    let subscriptions = new.node.subscriptions();
    for stream in streams {
        new.append(stream, &["news"]).await;
        while !subscriptions.get(Client::node(), &id).await.unwrap().links[stream.as_str()].is_pending() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    while events(&new).await == events_before {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
