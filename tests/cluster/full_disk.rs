//! A disk that fills up under a node. The node refuses writes while there is still room for accepted data, and continues to
//! serve reads. When there is space again, it recovers without a restart, with everything that it acknowledged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use reqwest::blocking::{Client, Response};
use weir_test_kit::announce;
use weir_test_kit::cluster::Cluster;
use weir_test_kit::disk::Disk;
use weir_test_kit::noise;
use weir_test_kit::paths::scratch;
use weir_test_kit::requests::http;
use weir_test_kit::server::Server;
use weir_test_kit::wait::eventually;

/// Large enough for the node's maximum reserve.
const DISK_BYTES: u64 = 4 << 30;
/// Free space before the node starts. The journal allocates 192 MiB at once, and the reserve has 128 MiB.
const FREE_BYTES: u64 = 800 << 20;
/// Minimum free space at the first refused write: the node must refuse writes before the disk is full.
const LEFT_BYTES: u64 = 64 << 20;

static FILLER: LazyLock<String> = LazyLock::new(|| noise("filler", MESSAGE_BYTES));

const STREAMS: usize = 4;
const MESSAGE_BYTES: usize = 64 * 1024;
/// Minimum time until the stores are written out.
const CHECKPOINT: Duration = Duration::from_secs(6);
/// How long the disk stays full: long enough for that, and for [`TTL`].
const FULL: Duration = Duration::from_secs(14);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A client that writes to a stream, and the number of its acknowledged messages.
struct Writer {
    url: String,
    id: usize,
    acknowledged: usize,
}

#[test]
fn node_survives_full_disk() {
    let Some(disk) = Disk::mount_or_skip(DISK_BYTES) else {
        return;
    };
    disk.take("ballast", disk.free_bytes() - FREE_BYTES);
    let mut weir = Server::start_in(&disk.path().join("data"), &["--storage", "redb"]);
    let client = http().timeout(REQUEST_TIMEOUT).build().unwrap();
    let mut writers: Vec<Writer> = (0..STREAMS).map(|id| Writer::create(&client, &weir, id)).collect();

    let reply = weir.stream_url("full/reply");
    client.put(&reply).header("weir-writer-timeout", "3600").send().unwrap();
    let reader = Reader::start(&client, weir.stream_url("full/read"));
    let left = fill(&client, &disk, &mut writers);
    // Otherwise the timeout would close the streams of live writers.
    for header in ["weir-keep-alive", "stream-closed"] {
        assert_eq!(
            client.post(&reply).header(header, "true").send().unwrap().status(),
            204,
            "{header}"
        );
    }
    assert!(
        left >= LEFT_BYTES,
        "when the first write was refused, only {left} bytes were left"
    );
    let taken: usize = writers.iter().map(|writer| writer.acknowledged).sum();
    assert!(taken > 100, "only {taken} writes were taken");
    check(&client, &weir, &writers);

    // Another program takes the rest of the space, before the stores are written out.
    disk.take_all("rest");
    assert!(disk.free_bytes() < 1 << 20, "{}", disk.free_bytes());
    let until = Instant::now() + FULL;
    while Instant::now() < until {
        for writer in &writers {
            assert_refused(writer.send(&client));
        }
        thread::sleep(Duration::from_millis(100));
    }
    check(&client, &weir, &writers);
    let reads = reader.stop();
    assert!(reads > 20, "only {reads} reads");
    // The node can start without free space, though much of the data is only in the journal.
    weir.kill();
    weir.restart();
    for writer in &mut writers {
        writer.url = weir.stream_url(&format!("full/{}", writer.id));
        assert_refused(writer.send(&client));
    }
    check(&client, &weir, &writers);

    disk.remove("rest");
    disk.remove("ballast");
    let freed = Instant::now();
    for writer in &mut writers {
        eventually("writes are taken again", || match writer.send(&client) {
            answer if answer.status() == 200 => {
                writer.acknowledged += 1;
                true
            }
            answer => {
                assert_refused(answer);
                false
            }
        });
    }
    let again = freed.elapsed();
    for _ in 0..20 {
        for writer in &mut writers {
            assert_eq!(writer.send(&client).status(), 200);
            writer.acknowledged += 1;
        }
    }
    check(&client, &weir, &writers);
    weir.kill();
    weir.restart();
    for writer in &mut writers {
        writer.url = weir.stream_url(&format!("full/{}", writer.id));
    }
    check(&client, &weir, &writers);
    announce(&format!(
        "full-disk: {taken} writes before the first was refused, with {} MiB left; again {again:?} after space was freed; \
         all kept",
        left >> 20
    ));
    // The server must stop before the disk is unmounted.
    drop(weir);
}

/// Small enough that the stores alone would fill it with what they took before the first refusal.
const SMALL_DISK_BYTES: u64 = 640 << 20;

#[test]
fn deleted_streams_free_space_on_full_disk() {
    let Some(disk) = Disk::mount_or_skip(SMALL_DISK_BYTES) else {
        return;
    };
    let weir = Server::start_in(&disk.path().join("data"), &["--storage", "redb"]);
    let client = http().timeout(REQUEST_TIMEOUT).build().unwrap();
    let mut writers: Vec<Writer> = (0..2 * STREAMS).map(|id| Writer::create(&client, &weir, id)).collect();
    // Writes are also refused while much is still to be written out.
    let taken = loop {
        fill(&client, &disk, &mut writers);
        thread::sleep(CHECKPOINT / 2);
        if writers[0].send(&client).status() == 507 {
            break writers.iter().map(|writer| writer.acknowledged).sum::<usize>();
        }
        writers[0].acknowledged += 1;
    };
    assert!(taken > 1000, "only {taken} writes were taken");
    let mut kept = writers.pop().unwrap();
    for writer in &writers {
        assert_eq!(client.delete(&writer.url).send().unwrap().status(), 204);
    }
    let deleted = Instant::now();
    eventually("writes are taken again", || match kept.send(&client) {
        answer if answer.status() == 200 => true,
        answer => {
            assert_refused(answer);
            false
        }
    });
    kept.acknowledged += 1;
    let again = deleted.elapsed();
    check(&client, &weir, &[kept]);
    announce(&format!(
        "deletes on a full disk: {taken} writes, and room for more {again:?} after their deletion"
    ));
    drop(weir);
}

#[test]
fn deletes_and_reads_continue_on_full_disk() {
    let Some(disk) = Disk::mount_or_skip(SMALL_DISK_BYTES) else {
        return;
    };
    let weir = Server::start_in(&disk.path().join("data"), &["--storage", "redb"]);
    let client = http().timeout(REQUEST_TIMEOUT).build().unwrap();
    let mut writers: Vec<Writer> = (0..4 * STREAMS).map(|id| Writer::create(&client, &weir, id)).collect();
    fill(&client, &disk, &mut writers);
    // Another program takes whatever becomes free, also what the node gives up.
    let taking = disk.keep_full("rest");
    thread::sleep(2 * CHECKPOINT);
    check(&client, &weir, &writers);
    let deleted = writers.split_off(2 * STREAMS);
    for writer in &deleted {
        assert_eq!(client.delete(&writer.url).send().unwrap().status(), 204);
    }
    thread::sleep(2 * CHECKPOINT);
    check(&client, &weir, &writers);
    for writer in &deleted {
        assert_eq!(client.get(&writer.url).send().unwrap().status(), 404);
    }
    drop(taking);
    drop(weir);
}

#[test]
fn journal_keeps_to_the_space_of_its_own_volume() {
    let Some(disk) = Disk::mount_or_skip(SMALL_DISK_BYTES) else {
        return;
    };
    let scratch = scratch();
    std::os::unix::fs::symlink(disk.path(), scratch.path().join("journal")).unwrap();
    disk.take("ballast", disk.free_bytes() - (200 << 20));
    let mut weir = Server::start_in(scratch.path(), &["--storage", "redb"]);
    let client = http().timeout(REQUEST_TIMEOUT).build().unwrap();
    let create = || client.put(weir.stream_url("first")).send().unwrap();
    assert_refused(create());
    assert!(disk.free_bytes() >= 32 << 20, "the journal has used its reserve");
    eventually("the log names the volume", || {
        weir.log().contains("the journal's own volume is full")
    });

    let metrics = client.get(format!("{}/metrics", weir.admin_url)).send().unwrap();
    assert!(metrics.text().unwrap().contains("\nweir_journal_free_bytes "));

    disk.remove("ballast");
    eventually("writes are taken", || create().status() == 201);
    let mut writer = Writer::create(&client, &weir, 0);
    assert_eq!(writer.send(&client).status(), 200);
    writer.acknowledged += 1;
    weir.kill();

    let (link, unmounted) = (scratch.path().join("journal"), scratch.path().join("unmounted"));
    std::fs::rename(&link, &unmounted).unwrap();
    // The files of an older journal may have been left below the mount point.
    std::fs::create_dir(&link).unwrap();
    let names = std::fs::read_dir(&unmounted).unwrap();
    for name in names.map(|entry| entry.unwrap().file_name()) {
        std::fs::write(link.join(name), "").unwrap();
    }
    let mut early = weir_test_kit::commands::weir(&["dev", "--storage", "redb", "--data-dir"]);
    early.arg(scratch.path());
    for flag in ["--listen", "--admin-listen", "--peer-listen"] {
        early.args([flag, "127.0.0.1:0"]);
    }
    let refusal = String::from_utf8(early.output().unwrap().stderr).unwrap();
    assert!(refusal.contains("the journal's volume is not mounted"), "{refusal}");
    std::fs::remove_dir_all(&link).unwrap();
    std::fs::rename(&unmounted, &link).unwrap();

    weir.restart();
    writer.url = weir.stream_url("full/0");
    check(&client, &weir, &[writer]);
    drop(weir);
}

#[test]
fn node_with_a_full_journal_volume_hands_over_its_groups() {
    let Some(disk) = Disk::mount_or_skip(DISK_BYTES) else {
        return;
    };
    let scratch = scratch();
    let dirs = Vec::from_iter(["1", "2", "3"].map(|name| scratch.path().join(name)));
    std::fs::create_dir(&dirs[0]).unwrap();
    std::os::unix::fs::symlink(disk.path(), dirs[0].join("journal")).unwrap();
    let cluster = Cluster::start_in(scratch, dirs, &[]);
    let client = http().timeout(REQUEST_TIMEOUT).build().unwrap();
    let groups_of_first = || {
        let url = format!("{}/v1/cluster/groups", cluster.admin_urls()[1]);
        let list: serde_json::Value = serde_json::from_str(&client.get(url).send().unwrap().text().unwrap()).unwrap();
        let groups = list["groups"].as_array().unwrap().iter();
        groups.filter(|group| group["leader_node"] == 1).count()
    };
    eventually("the first node leads", || groups_of_first() > 0);
    disk.take_all("rest");
    eventually("it leads nothing", || groups_of_first() == 0);
    disk.remove("rest");
    eventually("it leads again", || groups_of_first() > 0);
    drop(cluster);
}

#[test]
fn one_full_disk_of_three_stops_no_writes() {
    let Some(disk) = Disk::mount_or_skip(DISK_BYTES) else {
        return;
    };
    let scratch = scratch();
    // The first node leads the meta group, which decides who leads the others.
    let dirs = vec![
        disk.path().join("1"),
        scratch.path().join("2"),
        scratch.path().join("3"),
    ];
    let cluster = Cluster::start_in(scratch, dirs, &[]);
    let client = http().timeout(REQUEST_TIMEOUT).build().unwrap();
    // More than there are groups, so that each has some.
    let urls: Vec<String> = (0..64)
        .map(|id| format!("{}/v1/stream/one/{id}", cluster.url(id % 3)))
        .collect();
    for url in &urls {
        assert_eq!(
            client
                .put(url)
                .header("content-type", "text/plain")
                .send()
                .unwrap()
                .status(),
            201
        );
    }
    disk.take_all("rest");
    let append = |url: &String| {
        client
            .post(url)
            .header("content-type", "text/plain")
            .body("x")
            .send()
            .unwrap()
            .status()
    };
    let filled = Instant::now();
    eventually("every group takes writes", || urls.iter().all(|url| append(url) == 204));
    let again = filled.elapsed();
    // The full node leads nothing any more, and nobody has it lead again.
    let until = Instant::now() + Duration::from_secs(15);
    while Instant::now() < until {
        for url in &urls {
            assert_eq!(append(url), 204, "{url}");
        }
        thread::sleep(Duration::from_millis(200));
    }
    announce(&format!(
        "one full disk of three: all groups took writes after {again:?}, and went on"
    ));
    disk.remove("rest");
    cluster.wait_until_settled();
    drop(cluster);
}

/// A client that keeps a stream from expiring by reading it.
struct Reader {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<usize>,
}

/// Shorter than the time for which the disk is full, and longer than a busy machine may stand still.
const TTL: &str = "12";

impl Reader {
    fn start(client: &Client, url: String) -> Self {
        let create = client.put(&url).header("content-type", "text/plain");
        assert_eq!(create.header("stream-ttl", TTL).send().unwrap().status(), 201);
        let stop = Arc::new(AtomicBool::new(false));
        let (client, stopped) = (client.clone(), Arc::clone(&stop));
        let thread = thread::spawn(move || {
            let mut reads = 0;
            while !stopped.load(Ordering::Relaxed) {
                let answer = client.get(&url).send().unwrap();
                assert_eq!(answer.status(), 200, "it is read all the time: {answer:?}");
                reads += 1;
                thread::sleep(Duration::from_millis(100));
            }
            reads
        });
        Self { stop, thread }
    }

    /// Returns the number of reads.
    fn stop(self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

/// Writes to all streams in parallel until each refuses. Returns the free space at the first refusal.
fn fill(client: &Client, disk: &Disk, writers: &mut [Writer]) -> u64 {
    thread::scope(|scope| {
        let filling: Vec<_> = writers
            .iter_mut()
            .map(|writer| {
                scope.spawn(move || {
                    loop {
                        let answer = writer.send(client);
                        if answer.status() != 200 {
                            assert_refused(answer);
                            return disk.free_bytes();
                        }
                        writer.acknowledged += 1;
                    }
                })
            })
            .collect();
        let left = filling.into_iter().map(|filling| filling.join().unwrap());
        left.max().unwrap()
    })
}

fn assert_refused(answer: Response) {
    assert_eq!(answer.status(), 507, "{answer:?}");
    let problem = answer.text().unwrap();
    assert!(problem.contains("urn:weir:problem:storage-full"), "{problem}");
}

/// Checks that every stream has exactly the acknowledged messages: refused writes had no effect.
fn check(client: &Client, weir: &Server, writers: &[Writer]) {
    for writer in writers {
        let messages = (0..writer.acknowledged).map(|number| writer.message(number));
        let expected = messages.collect::<Vec<_>>().concat();
        let found = crate::crash::ledger::read_all(client, &weir.url, &format!("full/{}", writer.id));
        assert!(
            found == expected,
            "stream {} has {} bytes; {} were acknowledged",
            writer.id,
            found.len(),
            expected.len()
        );
    }
}

impl Writer {
    fn create(client: &Client, weir: &Server, id: usize) -> Self {
        let url = weir.stream_url(&format!("full/{id}"));
        let created = client.put(&url).header("content-type", "text/plain").send().unwrap();
        assert_eq!(created.status(), 201);
        Self {
            url,
            id,
            acknowledged: 0,
        }
    }

    fn message(&self, number: usize) -> Vec<u8> {
        let mut message = format!("{}:{number}:", self.id).into_bytes();
        message.extend_from_slice(&FILLER.as_bytes()[message.len()..]);
        message
    }

    /// Appends the next message.
    fn send(&self, client: &Client) -> Response {
        client
            .post(&self.url)
            .header("content-type", "text/plain")
            .header("producer-id", "filler")
            .header("producer-epoch", "0")
            .header("producer-seq", self.acknowledged.to_string())
            .body(self.message(self.acknowledged))
            .send()
            .unwrap()
    }
}
