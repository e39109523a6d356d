//! Help pages, completions and man pages.

use weir_test_kit::commands::{Done, run};
use weir_test_kit::process::command;

#[test]
fn dev_short_help_fits_screen_and_long_has_all_keys() {
    let short = run(&["dev", "-h"]).ok();
    assert!(
        short.lines().count() < 24 && short.lines().all(|line| line.len() <= 80),
        "{short}"
    );
    assert!(short.contains("--nodes") && short.contains("'--help'"), "{short}");
    let long = run(&["dev", "--help"]).ok();
    for key in run(&["config", "--json"]).json().as_object().unwrap().keys() {
        assert!(long.contains(&format!("  --{} <", key.replace('_', "-"))), "{key}");
    }
    for heading in ["TLS:\n      --tls-cert ", "Authentication:\n      --auth "] {
        assert!(long.contains(heading), "{long}");
    }
}

#[test]
fn bash_completes_commands_and_flags() {
    let script = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&script, run(&["completions", "bash"]).ok()).unwrap();
    let complete = r#". "$0"; COMP_WORDS=(weir "$1" "$2"); COMP_CWORD=2; _weir weir "$2" "$1"; echo "${COMPREPLY[@]}""#;
    for (typed, expected) in [(["stream", "cop"], "copy\n"), (["dev", "--tls-k"], "--tls-key\n")] {
        let output = command("bash")
            .args(["-c", complete])
            .arg(script.path())
            .args(typed)
            .output();
        assert_eq!(Done::of(output.unwrap()).ok(), expected);
    }
    assert!(run(&["completions", "zsh"]).ok().starts_with("#compdef weir"));
    assert!(run(&["completions", "csh"]).refused(2).contains("fish"));
}

#[test]
fn man_pages_have_flags_and_examples() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("man/man1");
    run(&["man", dir.to_str().unwrap()]).ok();
    for (name, part) in [
        ("weir.1", r"weir\-stream(1)"),
        ("weir-dev.1", r"\-\-tls\-key"),
        ("weir-stream-copy.1", r"\-\-url"),
    ] {
        let page = std::fs::read_to_string(dir.join(name)).unwrap();
        assert!(page.contains(part) && page.contains(".SH EXAMPLES"), "{page}");
    }
    assert!(!dir.join("weir-stream-help.1").exists());
    run(&["man", dir.join("weir.1").to_str().unwrap()]).refused(1);
}
