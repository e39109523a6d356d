# Looks for known vulnerabilities in what Weir ships. Advisories appear without any commit, so this also runs every day.
name: advisories
on:
  schedule:
    - cron: "17 5 * * *"
  pull_request:
    paths: [Cargo.lock, .deny.toml, "src/**/package-lock.json", src/client/python/pyproject.toml]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  crates:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      # It also checks the licences and sources that .deny.toml allows.
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          rust-version: 1.95.0

  npm:
    strategy:
      fail-fast: false
      matrix:
        folder: [src/console, src/client/typescript]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - run: npm audit --prefix ${{ matrix.folder }}

  python:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - run: pipx run pip-audit src/client/python
