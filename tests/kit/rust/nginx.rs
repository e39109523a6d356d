//! nginx, as a round-robin proxy that sends consecutive requests to different nodes, and as a cache.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::process::require;
use crate::wait::within;

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Debian's path is included, because the `PATH` of other users than root often lacks this directory.
const PROGRAMS: [&str; 2] = ["nginx", "/usr/sbin/nginx"];

/// A running proxy. Dropping it kills it.
pub struct Nginx {
    process: Child,
    address: SocketAddr,
    scratch: TempDir,
}

impl Nginx {
    /// Starts a proxy in front of these servers, each `http://host:port`.
    pub fn start(servers: &[String]) -> Self {
        Self::launch(|address, scratch| configure(servers, address, scratch, ""))
    }

    /// Starts a caching proxy. It caches what the server's responses allow, and reports hits in `X-Cache`.
    pub fn caching(server: &str) -> Self {
        let directives = "proxy_buffering on;
      proxy_cache kept;
      add_header X-Cache $upstream_cache_status always;
      ";
        Self::launch(|address, scratch| configure(&[server.to_owned()], address, scratch, directives))
    }

    fn launch(configure: impl FnOnce(SocketAddr, &TempDir) -> String) -> Self {
        let program = require(&PROGRAMS);
        let scratch = crate::paths::scratch();
        let address = SocketAddr::from(([127, 0, 0, 1], crate::ports::port()));
        let configuration = scratch.path().join("nginx.conf");
        fs::write(&configuration, configure(address, &scratch)).unwrap();
        let errors = fs::File::create(scratch.path().join("stderr")).unwrap();
        let process = Command::new(program)
            .arg("-c")
            .arg(&configuration)
            .arg("-p")
            .arg(scratch.path())
            .arg("-e")
            .arg(scratch.path().join("error.log"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(errors)
            .spawn()
            .unwrap();
        let mut nginx = Self {
            process,
            address,
            scratch,
        };
        within(START_TIMEOUT, "nginx accepts connections", || {
            assert!(nginx.process.try_wait().unwrap().is_none(), "nginx has ended");
            TcpStream::connect(address).is_ok()
        });
        nginx
    }

    /// The base URL, without a path.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Number of requests sent to each server, by its address.
    pub fn requests(&self) -> BTreeMap<String, usize> {
        let log = fs::read_to_string(self.scratch.path().join("access.log")).unwrap();
        let mut requests = BTreeMap::new();
        // If a server did not respond, the next one follows after a comma.
        for server in log.lines().flat_map(|line| line.split(", ")) {
            *requests.entry(server.trim().to_owned()).or_default() += 1;
        }
        requests
    }

    fn errors(&self) -> String {
        let read = |name: &str| fs::read_to_string(self.scratch.path().join(name)).unwrap_or_default();
        read("stderr") + &read("error.log")
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if thread::panicking() {
            eprintln!("--- nginx complains\n{}", self.errors());
        }
    }
}

/// The configuration. nginx runs as one process, so that a SIGKILL ends all of it, and uses its default, round robin. It
/// does not buffer responses, as they may never end. It never skips a server because of earlier failures (`max_fails`).
///
/// If a server does not respond, nginx tries the next one. This is its default except for POST, which may already have been
/// applied. With producer headers a retry is safe, so those requests have their own location that allows it. `more` is
/// added for the other requests.
fn configure(servers: &[String], address: SocketAddr, scratch: &TempDir, more: &str) -> String {
    let dir = scratch.path().display();
    let servers = servers
        .iter()
        .map(|url| format!("    server {} max_fails=0;\n", url.trim_start_matches("http://")));
    let servers: String = servers.collect();
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("  {name}_temp_path {dir}/{name};\n"));
    let temporary = temporary.concat();
    format!(
        "daemon off;
master_process off;
pid {dir}/pid;
error_log {dir}/error.log warn;
events {{ worker_connections 4096; }}
http {{
{temporary}  log_format upstream '$upstream_addr';
  access_log {dir}/access.log upstream;
  proxy_cache_path {dir}/kept keys_zone=kept:1m;
  upstream weir {{
{servers}  }}
  server {{
    listen {address};
    client_max_body_size 0;
    proxy_http_version 1.1;
    proxy_set_header Connection \"\";
    proxy_set_header Host $http_host;
    proxy_buffering off;
    proxy_read_timeout 300s;
    location / {{
      error_page 418 = @producer;
      if ($http_producer_id) {{ return 418; }}
      {more}proxy_pass http://weir;
    }}
    location @producer {{
      proxy_next_upstream error timeout non_idempotent;
      proxy_pass http://weir;
    }}
  }}
}}
"
    )
}
