//! Graceful shutdown.

use std::io::{self, Read as _, Write as _};
use std::net;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use weir_http::Settings;

use crate::broadcast::silent;
use crate::socket::{PATIENCE, Server};
use crate::support::path;

#[tokio::test]
async fn shutdown_finishes_requests_and_ends_live_reads() {
    // The test's waits time out sooner than a live read ends by itself, or than the server stops waiting for
    // requests.
    let server = Server::with(silent(), PATIENCE * 3, PATIENCE * 2).await;
    server.front.create("s", "text/plain", "old").await;
    let mut writer = server.connect().await;
    let head = "POST /v1/stream/s HTTP/1.1\r\nhost: h\r\ncontent-type: text/plain\r\ncontent-length: 4\r\n\r\n";
    writer.write(format!("{head}be")).await;
    let mut poll = server.connect().await;
    poll.request("GET", &(path("s") + "?offset=now&live=long-poll"), "", "")
        .await;
    let waiting = async {
        while !server.front.fake.is_watched("s") {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap();
    // The responses on the later connections show that this one was accepted.
    let mut silent = server.connect().await;
    let mut sse = server.connect().await;
    sse.request("GET", &(path("s") + "?offset=now&live=sse"), "", "").await;
    assert_eq!(sse.head().await.status, 200);
    let first = sse.until("\n\n\r\n").await;
    assert!(first.contains("upToDate"), "{first}");
    let mut idle = server.connect().await;
    idle.request("GET", &path("s"), "", "").await;
    assert_eq!(idle.response().await.text(), "old");

    server.front.trigger.fire();
    assert_eq!(poll.response().await.status, 204);
    assert_eq!(poll.rest().await, "");
    assert_eq!(sse.rest().await, "B\r\nretry:500\n\n\r\n0\r\n\r\n");
    assert_eq!(idle.rest().await, "");
    assert_eq!(silent.rest().await, "");
    assert!(TcpStream::connect(server.address).await.is_err());

    writer.write("st").await;
    let written = writer.response().await;
    assert_eq!((written.status.as_u16(), written.header("connection")), (204, "close"));
    timeout(PATIENCE, server.task).await.unwrap().unwrap().unwrap();
    assert_eq!(server.front.get(&path("s")).await.text(), "oldbest");
}

#[tokio::test]
async fn shutdown_refuses_late_body() {
    let server = Server::with(Settings::default(), Duration::from_millis(200), PATIENCE).await;
    server.front.create("s", "text/plain", "").await;
    let mut writer = server.connect().await;
    let head = "POST /v1/stream/s HTTP/1.1\r\nhost: h\r\ncontent-type: text/plain\r\ncontent-length: 9\r\n";
    writer.write(format!("{head}expect: 100-continue\r\n\r\n")).await;
    assert_eq!(writer.head().await.status, 100);
    writer.write("be").await;
    let began = Instant::now();
    server.front.trigger.fire();
    timeout(PATIENCE, server.task).await.unwrap().unwrap().unwrap();
    assert!(began.elapsed() >= Duration::from_millis(190), "{:?}", began.elapsed());
    let refused = writer.response().await;
    refused.is_problem(503, "unavailable");
    assert_eq!(writer.rest().await, "");
    assert_eq!(server.front.fake.message_count(), 0);
}

#[tokio::test]
async fn dropped_trigger_stops_server() {
    let Server { front, task, .. } = Server::start().await;
    drop(front);
    timeout(PATIENCE, task).await.unwrap().unwrap().unwrap();
}

/// At its end, the server waits 200 ms for the request of a client that has connected. A busy machine may let a client
/// run too late for that.
const IN_TIME: Duration = Duration::from_millis(150);

/// Connects and sends requests until connections are refused. Counts the responses; a request without one is an error.
fn keep_asking(address: net::SocketAddr, responses: &AtomicU32) -> io::Result<()> {
    let ask = |connection: &mut net::TcpStream| {
        connection.write_all(b"GET /v1/stream/s HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n")
    };
    let answer = |connection: &mut net::TcpStream| {
        let mut response = String::new();
        connection.read_to_string(&mut response)?;
        match response.ends_with("\r\n\r\nold") {
            true => Ok(()),
            false => Err(io::Error::other(format!("answer {response:?}"))),
        }
    };
    loop {
        let began = Instant::now();
        // A client that connects at the last moment is ignored for a second, and then refused.
        let Ok(mut connection) = net::TcpStream::connect_timeout(&address, Duration::from_millis(500)) else {
            return Ok(());
        };
        let asked = ask(&mut connection);
        let is_late = began.elapsed() > IN_TIME;
        match asked.and_then(|()| answer(&mut connection)) {
            Ok(()) => responses.fetch_add(1, Ordering::Relaxed),
            Err(_) if is_late => return Ok(()),
            Err(error) => return Err(error),
        };
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepted_connections_get_response() {
    for _ in 0..10 {
        let server = Server::start().await;
        server.front.create("s", "text/plain", "old").await;
        let address = server.address;
        let responses = Arc::new(AtomicU32::new(0));
        let clients = [(); 8].map(|()| {
            let responses = Arc::clone(&responses);
            thread::spawn(move || keep_asking(address, &responses))
        });
        let many = async {
            while responses.load(Ordering::Relaxed) < 50 {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(PATIENCE, many).await.unwrap();
        server.front.trigger.fire();
        timeout(PATIENCE, server.task).await.unwrap().unwrap().unwrap();
        for client in clients {
            client.join().unwrap().expect("no request is cut");
        }
    }
}

#[tokio::test]
async fn shutdown_serves_clients_in_accept_queue() {
    let server = Server::start().await;
    server.front.create("s", "text/plain", "old").await;
    // The server does not run meanwhile: it runs on this thread.
    let mut waiting: Vec<_> = (0..100)
        .map(|_| net::TcpStream::connect(server.address).unwrap())
        .collect();
    for connection in &mut waiting[50..] {
        write!(connection, "GET /v1/stream/s HTTP/1.1\r\nhost: h\r\n\r\n").unwrap();
    }
    let began = Instant::now();
    server.front.trigger.fire();
    let clients = thread::spawn(move || {
        let mut late = 0;
        // These clients have connected, but have sent nothing yet.
        for connection in &mut waiting[..50] {
            let asked = write!(connection, "GET /v1/stream/s HTTP/1.1\r\nhost: h\r\n\r\n");
            match began.elapsed() > IN_TIME {
                true => late += 1,
                false => asked.unwrap(),
            }
        }
        let answered = waiting.into_iter().filter_map(|mut connection| {
            let mut response = String::new();
            connection.read_to_string(&mut response).ok()?;
            response.ends_with("old").then_some(())
        });
        (answered.count(), late)
    });
    timeout(PATIENCE, server.task).await.unwrap().unwrap().unwrap();
    let (answered, late) = clients.join().unwrap();
    assert!(answered + late >= 100, "{answered} were answered, {late} came late");
}
