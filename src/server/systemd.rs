//! What a node tells systemd: that it has started, and the priority of each log line. Elsewhere, none of this has an effect.

use std::ffi::OsStr;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, io};

use tracing::Level;

/// How long `systemctl start` waits for a node that has its ports and its data directory, but does not serve yet.
const MAX_START_WAIT: Duration = Duration::from_secs(15);

/// Children of a service inherit the variable even if their output is redirected, so it must name this very stream.
static STDERR_IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let (Ok(journal), Ok(stderr)) = (env::var("JOURNAL_STREAM"), rustix::fs::fstat(io::stderr())) else {
        return false;
    };
    journal == format!("{}:{}", stderr.st_dev, stderr.st_ino)
});

/// Reports that the service has started, as `sd_notify(3)` describes. A second report does no harm.
pub(crate) fn report_started() {
    if let Some(socket) = env::var_os("NOTIFY_SOCKET")
        && let Err(cause) = send(&socket, b"READY=1\n")
    {
        tracing::warn!(%cause, "systemd could not be told that the node has started");
    }
}

/// The first node of a new cluster waits for the others, which a script starts only after `systemctl start` has returned.
/// Nor may systemd's time limit end a long recovery or restore.
pub(crate) async fn report_started_after_wait() {
    tokio::time::sleep(MAX_START_WAIT).await;
    report_started();
}

/// The crate `sd-notify` can neither reach an abstract socket nor limit its wait.
fn send(socket: &OsStr, message: &[u8]) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(Duration::from_secs(1)))?;
    sender.send_to_addr(message, &address(socket)?)?;
    Ok(())
}

fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;

        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

/// The start of a line on stderr from which the journal takes its priority. It is empty if stderr is not the journal, and
/// for the default priority.
pub(crate) fn priority_prefix(level: Level) -> &'static str {
    if !*STDERR_IS_JOURNAL {
        return "";
    }
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "",
        _ => "<7>",
    }
}

/// The start of a line on stderr that marks it as an error in the journal. It is empty if stderr is not the journal.
pub fn error_prefix() -> &'static str {
    priority_prefix(Level::ERROR)
}
