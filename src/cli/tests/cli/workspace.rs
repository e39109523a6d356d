//! A plain `cargo test` tests only this package. Its last test says how to run the others.

use std::io::Write as _;

const COMMANDS: [(&str, &str); 2] = [("tests/run", "the core tests"), ("tests/all", "all tests")];

#[test]
fn test_hint_matches_guide_to_tests() {
    let guide = include_str!("../../../../tests/README.md");
    let mut hint = "\nThese are the tests of the package `weir`. For more:\n".to_owned();
    for (command, what) in COMMANDS {
        let documents = |line: &str| line.starts_with(&format!("| `{command}` |")) && line.contains(what);
        assert!(guide.lines().any(documents), "{command}");
        hint += &format!("    {command:12}{what}\n");
    }
    // Unlike `println!`, this is shown although the test passes.
    writeln!(std::io::stdout(), "{hint}").unwrap();
}
