use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::keys::KEYS;
use super::kind::Kind;
use super::layers::{Setting, apply_environment, apply_file, apply_flags, defaults};
use super::*;

/// The settings of each layer; the file is given as TOML.
#[derive(Default)]
struct Layers<'a> {
    file: Option<&'a str>,
    environment: &'a [(&'a str, &'a str)],
    flags: &'a [(&'static str, &'a str)],
}

impl Layers<'_> {
    fn settings(&self, path: &Path) -> Result<Settings, ConfigError> {
        let mut settings = defaults();
        if let Some(text) = self.file {
            std::fs::write(path, text).unwrap();
            apply_file(&mut settings, path)?;
        }
        let variables = self.environment.iter().map(|(name, value)| (name.into(), value.into()));
        apply_environment(&mut settings, variables.collect::<Vec<(OsString, OsString)>>())?;
        let flags: Vec<_> = self
            .flags
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()))
            .collect();
        apply_flags(&mut settings, &flags)?;
        Ok(settings)
    }

    fn load(&self) -> Result<(Config, Settings), ConfigError> {
        let dir = tempfile::tempdir().unwrap();
        let settings = self.settings(&dir.path().join("weir.toml"))?;
        Ok((Config::new(&settings)?, settings))
    }

    /// The error message, without the file's directory.
    fn refusal(&self) -> String {
        let dir = tempfile::tempdir().unwrap();
        let refused = self
            .settings(&dir.path().join("weir.toml"))
            .and_then(|settings| Config::new(&settings))
            .expect_err("accepted");
        refused
            .to_string()
            .replace(&format!("{}/", dir.path().display()), "DIR/")
    }
}

#[test]
fn defaults_match_front_end() {
    let config = Config::new(&defaults()).unwrap();
    let http = weir_http::Settings {
        response_limit: weir_http::ResponseLimit::Auto,
        ..weir_http::Settings::default()
    };
    assert_eq!(config.http(), http);
    assert_eq!(config.listen.to_string(), "127.0.0.1:4437");
    assert_eq!(config.admin_listen.to_string(), "127.0.0.1:4439");
    assert_eq!(config.data_dir, PathBuf::from("./weir-data"));
    assert_eq!(config.storage, Storage::Redb);
    assert_eq!(config.log_format, LogFormat::Text);
    for key in KEYS {
        let read = key.kind.read(key.default, key.default);
        assert_eq!(
            read.as_deref(),
            Some(key.default),
            "{} has an impossible default",
            key.name
        );
    }
}

#[test]
fn later_layer_overrides_earlier() {
    let file = Some("long_poll_timeout = \"1s\"\n");
    let environment: &[_] = &[("WEIR_LONG_POLL_TIMEOUT", "2s")];
    let flags: &[_] = &[("long_poll_timeout", "3s")];
    let cases: [(Layers<'_>, u64, &str); 6] = [
        (Layers::default(), 20, "the defaults"),
        (
            Layers {
                file,
                ..Layers::default()
            },
            1,
            "file ",
        ),
        (
            Layers {
                environment,
                ..Layers::default()
            },
            2,
            "environment variable WEIR_LONG_POLL_TIMEOUT",
        ),
        (
            Layers {
                file,
                environment,
                ..Layers::default()
            },
            2,
            "environment variable WEIR_LONG_POLL_TIMEOUT",
        ),
        (
            Layers {
                file,
                environment,
                flags,
            },
            3,
            "flag --long-poll-timeout",
        ),
        // An empty variable counts as absent.
        (
            Layers {
                file,
                environment: &[("WEIR_LONG_POLL_TIMEOUT", "")],
                ..Layers::default()
            },
            1,
            "file ",
        ),
    ];
    for (layers, seconds, source) in cases {
        let (config, settings) = layers.load().unwrap();
        assert_eq!(config.http().long_poll_timeout, Duration::from_secs(seconds));
        let found = settings["long_poll_timeout"].source.to_string();
        assert!(found.starts_with(source), "{found} is not {source}");
    }
}

#[test]
fn every_key_can_be_set_in_every_layer() {
    let other = |name: &str| match name {
        "listen" | "admin_listen" | "peer_listen" => "[::1]:9",
        "peer_advertise" | "client_advertise" | "admin_advertise" => "node-1.example:9",
        "nodes" | "join" | "discover" => "node-1.example:9,[::1]:7",
        "peer_tls" => "accept",
        "peer_tls_name" => "nodes.example",
        "force_new_cluster" | "auto_split" => "yes",
        "stream_roots" => "acme,teams/*",
        "zone" => "rack-7",
        "groups" | "replication_factor" | "max_connections" => "5",
        "client_max_requests" | "client_max_live_reads" | "client_max_creates" => "5",
        "heartbeat_interval" => "200ms",
        "data_dir" => "/elsewhere",
        "storage" => "memory",
        "auth" => "on",
        "auth_token_file" | "auth_jwt_secret_file" | "auth_jwks_ca" | "webhook_ca_file" => "/etc/weir/secret",
        "auth_anonymous" => "read:public,read+append:chat/lobby",
        "auth_jwks" => "https://example.org/jwks.json",
        "auth_jwt_audience" | "auth_jwt_issuer" => "weir",
        "auth_jwt_grants" => "all:users/{sub},read:public",
        "auth_token_staleness" => "7s",
        "cors_allow_origin" => "https://example.org",
        "cache_control" => "private",
        "compat" => "reference",
        "public_url" => "https://example.org/streams",
        "trusted_proxies" => "10.0.0.7,fd00::/8",
        "webhook_networks" => "private",
        "log_filter" => "warn,weir_http=debug",
        "log_format" => "json",
        "access_log" => "on",
        "admin_hosts" => "weir.example,ops.example",
        "tier_url" | "restore_from" => "s3://bucket/some/path",
        "memory_bytes" => "500000000",
        "max_inflight_body_bytes" => "20000000",
        _ if name.contains("tls_") => "/elsewhere/file.pem",
        _ if name.ends_with("_bytes") => "5000000",
        _ => "1m 30s",
    };
    for key in KEYS {
        let text = other(key.name);
        assert_ne!(text, key.default);
        let file = format!("{} = {}\n", key.name, key.kind.to_toml(text));
        let variable = key.env_name();
        // A list in a file may also be text.
        let as_text = match key.kind.to_toml(text) {
            toml::Value::Array(_) => format!("{} = '{text}'\n", key.name),
            _ => file.clone(),
        };
        let layers = [
            Layers {
                file: Some(&file),
                ..Layers::default()
            },
            Layers {
                file: Some(&as_text),
                ..Layers::default()
            },
            Layers {
                environment: &[(&variable, text)],
                ..Layers::default()
            },
            Layers {
                flags: &[(key.name, text)],
                ..Layers::default()
            },
        ];
        let all: Vec<_> = layers.iter().map(|layers| layers.load().unwrap()).collect();
        for (config, settings) in &all {
            assert_eq!(settings[key.name].text, text);
            assert_eq!(config, &all[0].0);
            assert_ne!(config, &Config::new(&defaults()).unwrap());
        }
    }
}

#[test]
fn invalid_value_error_names_source_and_allowed_values() {
    let file = |text| Layers {
        file: Some(text),
        ..Layers::default()
    };
    let cases: &[(Layers<'_>, &[&str])] = &[
        (
            file("lisen = \"127.0.0.1:1\"\n"),
            &[
                "unknown key 'lisen' in file DIR/weir.toml",
                "allowed keys: listen, admin_listen,",
            ],
        ),
        (
            file("[http]\nlisten = \"127.0.0.1:1\"\n"),
            &["unknown key 'http' in file DIR/weir.toml"],
        ),
        (
            file("storage = \"sqlite\"\n"),
            &["storage: invalid value 'sqlite' in file DIR/weir.toml; allowed: memory, file, redb"],
        ),
        (
            file("long_poll_timeout = 1\n"),
            &["long_poll_timeout: invalid value 1 in file DIR/weir.toml; allowed: a duration from 1ms to 1h"],
        ),
        (
            file("cache_bytes = \"1000\"\n"),
            &["cache_bytes: invalid value '1000' in file DIR/weir.toml; allowed: a size from 1MiB to 1TiB"],
        ),
        (
            file("cache_bytes = 5500000.5\n"),
            &["cache_bytes: invalid value 5500000.5 in file DIR/weir.toml"],
        ),
        // Some people write a thousand like this.
        (
            file("max_connections = 1.000\n"),
            &["max_connections: invalid value 1 in file"],
        ),
        (file("storage = true\n"), &["storage: invalid value true in file"]),
        (file("listen = []\n"), &["listen: invalid value [] in file"]),
        (
            file("listen = \n"),
            &["the configuration file DIR/weir.toml is not valid TOML", "line 1"],
        ),
        (
            Layers {
                environment: &[("WEIR_LISEN", "127.0.0.1:1")],
                ..Layers::default()
            },
            &["unknown environment variable WEIR_LISEN; allowed: WEIR_CONFIG, WEIR_URL, WEIR_ADMIN_URL, WEIR_CA,"],
        ),
        (
            Layers {
                environment: &[("WEIR_LISTEN", "node-1:4437")],
                ..Layers::default()
            },
            &[
                "listen: invalid value 'node-1:4437' in environment variable WEIR_LISTEN",
                "allowed: an IP address and a port, such as 127.0.0.1:4437",
            ],
        ),
        (
            Layers {
                flags: &[("sse_keep_alive", "0s")],
                ..Layers::default()
            },
            &["sse_keep_alive: invalid value '0s' in flag --sse-keep-alive; allowed: a duration from 1ms to 1h"],
        ),
        (
            Layers {
                flags: &[("request_timeout", "5")],
                ..Layers::default()
            },
            &["request_timeout: invalid value '5' in flag --request-timeout"],
        ),
        (
            Layers {
                flags: &[("cors_allow_origin", "https://example.org/path")],
                ..Layers::default()
            },
            &["cors_allow_origin: invalid value", "allowed: '*' or an origin"],
        ),
        (
            Layers {
                flags: &[("log_filter", "weir_http=loud")],
                ..Layers::default()
            },
            &["log_filter: invalid value 'weir_http=loud' in flag --log-filter; allowed: off, error,"],
        ),
        (
            Layers {
                flags: &[("log_filter", "verbose")],
                ..Layers::default()
            },
            &["log_filter: invalid value 'verbose' in flag --log-filter; allowed: off, error,"],
        ),
        (
            Layers {
                flags: &[("peer_advertise", "0.0.0.0:4436")],
                ..Layers::default()
            },
            &[
                "peer_advertise: invalid value '0.0.0.0:4436' in flag --peer-advertise",
                "not 0.0.0.0 or [::]",
            ],
        ),
        (
            Layers {
                flags: &[("join", "node-1")],
                ..Layers::default()
            },
            &["join: invalid value 'node-1' in flag --join; allowed: a host and a port"],
        ),
        (
            Layers {
                environment: &[("WEIR_NODES", "a:1,b:2,A:1")],
                ..Layers::default()
            },
            &[
                "nodes: invalid value 'a:1,b:2,A:1' in environment variable WEIR_NODES",
                "without duplicates",
            ],
        ),
        (
            file("nodes = [\"a:1\", 2]\n"),
            &["nodes: invalid value [\"a:1\", 2] in file DIR/weir.toml"],
        ),
        (
            file("groups = 1025\n"),
            &["groups: invalid value '1025' in file DIR/weir.toml; allowed: an integer from 0 to 1024"],
        ),
        // An empty item probably comes from an unset variable, and must not be ignored.
        (
            Layers {
                environment: &[("WEIR_NODES", "a:1,,c:1")],
                ..Layers::default()
            },
            &["nodes: invalid value 'a:1,,c:1' in environment variable WEIR_NODES"],
        ),
        // In a terminal, the rest of the message would overwrite its beginning.
        (
            Layers {
                environment: &[("WEIR_STORAGE", "re\rdb")],
                ..Layers::default()
            },
            &["storage: invalid value 're\\rdb' in environment variable WEIR_STORAGE; allowed: memory"],
        ),
        (
            Layers {
                flags: &[("log_filter", "info,weir_htp=debug")],
                ..Layers::default()
            },
            &["log_filter: invalid value 'info,weir_htp=debug' in flag --log-filter"],
        ),
        // Each value is valid, but the combination is not.
        (
            Layers {
                file: Some("heartbeat_interval = \"1s\"\n"),
                ..Layers::default()
            },
            &[
                "election_timeout: invalid value '1500ms' in the defaults",
                "allowed: at least 3 times heartbeat_interval",
            ],
        ),
        (
            Layers {
                file: Some("storage = \"file\"\n"),
                environment: &[("WEIR_JOIN", "a:1")],
                ..Layers::default()
            },
            &["storage: invalid value 'file' in file DIR/weir.toml; allowed: redb, since nodes or join is set"],
        ),
        (
            Layers {
                file: Some("max_body_bytes = 2000000\n"),
                flags: &[("max_inflight_body_bytes", "1000000")],
                ..Layers::default()
            },
            &[
                "max_inflight_body_bytes: invalid value '1000000' in flag --max-inflight-body-bytes",
                "allowed: at least max_body_bytes",
            ],
        ),
    ];
    for (layers, parts) in cases {
        let refusal = layers.refusal();
        for part in *parts {
            assert!(refusal.contains(part), "{refusal:?} lacks {part:?}");
        }
    }
}

#[test]
fn common_spellings_normalize_in_every_layer() {
    let cases: &[(&str, &str, &[&str])] = &[
        ("data_dir", "/data", &["\"/data\"", "'/data'", " /data\r\n", "“/data”"]),
        ("storage", "file", &["FILE", "File ", "'file'\r"]),
        ("log_format", "json", &["JSON", "json\n"]),
        (
            "cache_bytes",
            "536870912",
            &[
                "536870912\n",
                "512MiB",
                "512Mi",
                "512 mib",
                "0.5GiB",
                "5.36870912e+08",
                "\"536870912\"",
            ],
        ),
        ("max_body_bytes", "64000", &["64k", "64kB", "64 K"]),
        ("groups", "16", &[" 16 ", "'16'"]),
        ("listen", "127.0.0.1:9", &["localhost:9", "LOCALHOST:9", "127.0.0.1:9 "]),
        ("peer_listen", "127.0.0.1:9", &["localhost:9"]),
        ("nodes", "a:1,b:2", &["a:1,b:2,", "\"a:1,b:2\"", "a:1,b:2,\n"]),
        ("zone", "rack-7", &["rack-7\n", "\"rack-7\""]),
        ("drain_timeout", "20s", &["\n20s\n", "20S", "\"20s\""]),
        (
            "log_filter",
            "info,weir_http=debug",
            &["INFO,weir-http=debug", "info, weir_http=debug,"],
        ),
        (
            "cors_allow_origin",
            "https://app.example.org",
            &[
                "https://App.Example.org:443",
                "\"https://app.example.org\"",
                "https://app.example.org/",
            ],
        ),
        (
            "public_url",
            "https://example.org/ds",
            &["https://example.org/ds/v1/stream", "https://example.org/ds/v1/stream/"],
        ),
    ];
    for (name, expected, spellings) in cases {
        for written in *spellings {
            let text = toml::Value::from(*written);
            let file = format!("{name} = {text}\n");
            let variable = format!("WEIR_{}", name.to_ascii_uppercase());
            let commented = format!("{written} # why");
            let layers = [
                Layers {
                    file: Some(&file),
                    ..Layers::default()
                },
                Layers {
                    environment: &[(&variable, written)],
                    ..Layers::default()
                },
                Layers {
                    environment: &[(&variable, &commented)],
                    ..Layers::default()
                },
                Layers {
                    flags: &[(name, written)],
                    ..Layers::default()
                },
            ];
            for layers in layers {
                let (_, settings) = layers.load().unwrap_or_else(|error| panic!("{error}"));
                assert_eq!(settings[name].text, *expected, "{written:?}");
            }
        }
    }
}

/// Other programs write numbers and lists in these forms.
#[test]
fn file_accepts_floats_and_joined_lists() {
    let text = "cache_bytes = 5.36870912e+08\nnodes = [\"a.example:1, b.example:2\"]\n";
    let marked = format!("\u{feff}{text}");
    for file in [text, &marked] {
        let file = Some(file);
        let (config, _) = Layers {
            file,
            ..Layers::default()
        }
        .load()
        .unwrap();
        assert_eq!(config.cache_bytes, 536_870_912);
        assert_eq!(config.nodes, ["a.example:1", "b.example:2"]);
    }
}

#[test]
fn file_accepts_array_of_origins_unless_it_is_empty() {
    let layers = |file| Layers {
        file: Some(file),
        ..Layers::default()
    };
    let two = layers("cors_allow_origin = ['https://a.example', 'https://b.example']");
    let (config, _) = two.load().unwrap();
    assert_eq!(config.cors_allow_origin, "https://a.example,https://b.example");
    assert!(layers("cors_allow_origin = []").refusal().contains("cors_allow_origin"));
}

#[test]
fn empty_value_means_default_and_empty_variable_is_ignored() {
    for key in KEYS {
        let file = format!("{} = ''\n", key.name);
        let other = [(key.name, "")];
        let variable = key.env_name();
        let nothing = [(variable.as_str(), " \"\"\n")];
        for layers in [
            Layers {
                file: Some(&file),
                ..Layers::default()
            },
            Layers {
                flags: &other,
                ..Layers::default()
            },
            Layers {
                environment: &nothing,
                ..Layers::default()
            },
        ] {
            assert_eq!(
                layers.load().unwrap().0,
                Config::new(&defaults()).unwrap(),
                "{}",
                key.name
            );
        }
    }
    let (config, _) = Layers {
        file: Some("storage = 'file'"),
        environment: &[("WEIR_STORAGE", "''")],
        ..Layers::default()
    }
    .load()
    .unwrap();
    assert_eq!(config.storage, Storage::File);
}

#[test]
fn file_is_utf8_or_utf16_with_a_mark() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("weir.toml");
    let zone = |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        let mut settings = defaults();
        apply_file(&mut settings, &path).map(|()| settings["zone"].text.clone())
    };
    let utf16 = Vec::from_iter("\u{feff}zone = 'a'\r\n".encode_utf16().flat_map(u16::to_le_bytes));
    assert_eq!(zone(&utf16).unwrap(), "a");
    assert!(matches!(zone(&utf16[2..]), Err(ConfigError::NotToml { .. })));
    let refused = zone(b"zone = '\xeb'").unwrap_err().to_string();
    assert!(refused.ends_with("it is not UTF-8; save it as UTF-8"), "{refused}");
}

#[test]
fn data_dir_expands_home_and_rejects_other_shell_syntax() {
    let home = std::env::home_dir().unwrap();
    let read = |written: &str| {
        let dir = Layers {
            flags: &[("data_dir", written)],
            ..Layers::default()
        };
        dir.load().map(|(config, _)| config.data_dir)
    };
    assert_eq!(read("~").unwrap(), home);
    assert_eq!(read("~/weir").unwrap(), home.join("weir"));
    assert_eq!(read("./~/weir").unwrap(), PathBuf::from("./~/weir"));
    assert_eq!(read("/data # 1").unwrap(), PathBuf::from("/data # 1"));
    for written in [
        "$HOME/weir",
        "${DATA}",
        "~other/weir",
        "\"/data",
        "file:///data",
        "/da\nta",
    ] {
        assert!(read(written).is_err(), "{written}");
    }
}

#[test]
fn data_dir_with_streams_keeps_unusual_name() {
    let home = tempfile::tempdir().unwrap();
    let odd = home.path().join("data ");
    std::fs::create_dir(&odd).unwrap();
    for file in ["STORAGE", "data"] {
        std::fs::write(odd.join(file), "redb\n").unwrap();
    }
    let mut written = odd.to_str().unwrap().to_owned();
    // The result must stay the same when it is read again, by a child process or from a file.
    for _ in 0..2 {
        let layers = Layers {
            flags: &[("data_dir", &written)],
            ..Layers::default()
        };
        let (config, settings) = layers.load().unwrap();
        assert_eq!(config.data_dir, odd);
        written = settings["data_dir"].text.clone();
    }
}

#[test]
fn invalid_value_is_refused_even_if_overridden() {
    let refusal = Layers {
        file: Some("storage = \"sqlite\"\n"),
        flags: &[("storage", "redb")],
        ..Layers::default()
    }
    .refusal();
    assert!(refusal.contains("'sqlite'"), "{refusal}");
}

#[test]
fn missing_file_is_refused() {
    let error = apply_file(&mut defaults(), Path::new("/nonexistent/weir.toml")).expect_err("read");
    let expected = "the configuration file /nonexistent/weir.toml cannot be read";
    assert!(error.to_string().starts_with(expected), "{error}");
}

#[test]
fn kubernetes_service_variables_are_ignored() {
    let links: &[(&str, &str)] = &[
        ("WEIR_SERVICE_HOST", "10.0.0.1"),
        ("WEIR_SERVICE_PORT", "4437"),
        ("WEIR_SERVICE_PORT_HTTP", "4437"),
        ("WEIR_PORT", "tcp://10.0.0.1:4437"),
        ("WEIR_PORT_4437_TCP", "tcp://10.0.0.1:4437"),
        ("WEIR_PORT_4437_TCP_ADDR", "10.0.0.1"),
        ("WEIR_PEERS_SERVICE_HOST", "10.0.0.2"),
        ("WEIR_URL", "http://127.0.0.1:4437"),
        ("WEIR_CONFIG", "/etc/weir.toml"),
        ("HOME", "/root"),
    ];
    let layers = Layers {
        environment: links,
        ..Layers::default()
    };
    assert_eq!(layers.settings(Path::new("unused")).unwrap(), defaults());
}

#[test]
fn printed_configuration_round_trips() {
    let (config, settings) = Layers {
        file: Some("data_dir = 'a \"quoted\" # path'\n"),
        environment: &[("WEIR_STORAGE", "file")],
        flags: &[("max_read_bytes", "1000"), ("sse_keep_alive", "1m 30s")],
    }
    .load()
    .unwrap();
    let printed = to_toml(&settings);
    for line in [
        "listen = \"127.0.0.1:4437\"\n",
        "storage = \"file\" # environment variable WEIR_STORAGE\n",
        "max_read_bytes = 1000 # flag --max-read-bytes\n",
    ] {
        assert!(printed.contains(line), "{printed}\nlacks {line}");
    }
    let (again, _) = Layers {
        file: Some(&printed),
        ..Layers::default()
    }
    .load()
    .unwrap();
    assert_eq!(again, config);

    let json: serde_json::Value = serde_json::from_str(&to_json(&settings)).unwrap();
    assert_eq!(json["max_read_bytes"]["value"], 1000);
    assert_eq!(json["max_read_bytes"]["source"], "flag --max-read-bytes");
    assert_eq!(json["listen"]["source"], "default");
}

#[test]
fn line_break_in_source_path_stays_in_comment() {
    let mut settings = defaults();
    let source = Source::File(PathBuf::from("a\nlisten = 1"));
    let text = "memory".to_owned();
    settings.insert("storage", Setting { text, source });
    assert!(to_toml(&settings).contains("storage = \"memory\" # file a?listen = 1\n"));
}

#[test]
fn reference_lists_exactly_these_keys() {
    let page = include_str!("../../docs/reference/configuration.md");
    let rows: Vec<&str> = page.lines().filter(|line| line.starts_with("| `")).collect();
    for key in KEYS {
        let allowed = key.kind.allowed().replace('|', "\\|");
        let allowed = allowed.split(", such as").next().unwrap();
        let default = match (&key.kind, key.default.parse::<u64>()) {
            (Kind::Bytes { .. }, Ok(bytes @ 1..)) => super::units::format_bytes(bytes).into(),
            _ => key.kind.to_toml(key.default),
        };
        let mark = match key.scope {
            super::keys::Scope::Node => "",
            super::keys::Scope::Cluster => " (shared)",
        };
        let row = format!("| `{}`{mark} | `{default}` | {allowed} | {} |", key.name, key.help);
        assert!(rows.contains(&row.as_str()), "configuration.md should have:\n{row}");
    }
    assert_eq!(rows.len(), KEYS.len(), "configuration.md has rows of unknown keys");
}

#[test]
fn switch_accepts_synonyms_of_on_and_off() {
    for (file, expected) in [
        ("auth = true", "on"),
        ("auth = false", "off"),
        ("auth = \"Yes\"", "on"),
        ("auth = 1", "on"),
        ("force_new_cluster = false", "no"),
    ] {
        let (_, settings) = Layers {
            file: Some(file),
            ..Layers::default()
        }
        .load()
        .unwrap();
        assert_eq!(settings[file.split(' ').next().unwrap()].text, expected, "{file}");
    }
    // It has several ways to be on.
    assert!(
        Layers {
            file: Some("peer_tls = true"),
            ..Layers::default()
        }
        .load()
        .is_err()
    );
}

#[test]
fn zero_duration_needs_no_unit() {
    for key in KEYS {
        let Kind::Duration { min, .. } = key.kind else { continue };
        let load = |value: &str| {
            let file = format!("{} = {value}", key.name);
            let layers = Layers {
                file: Some(&file),
                ..Layers::default()
            };
            layers
                .load()
                .map(|(config, _)| config)
                .map_err(|error| error.to_string())
        };
        assert_eq!(load("0").is_ok(), min.is_zero(), "{}", key.name);
        assert_eq!(load("0").ok(), load("'0s'").ok());
        assert!(load("30").unwrap_err().ends_with("30s for seconds"));
    }
}

#[test]
fn debug_hides_secrets() {
    let url = "https://weir:hunter2@example.org/keys?key=hunter2";
    let layers = Layers {
        flags: &[("auth_jwks", url)],
        ..Layers::default()
    };
    let args = ConfigArgs {
        file: None,
        flags: vec![("auth_jwks", url.to_owned())],
    };
    let (config, settings) = layers.load().unwrap();
    let printed = format!("{args:?} {config:?} {settings:?} {:?}", config.key_set());
    assert!(!printed.contains("hunter2"), "{printed}");
}
