# The same script as on anybody's machine; it installs what it needs.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-latest
    # Fault tests make namespaces and mount file systems. A container sees new loop devices only in the host's /dev,
    # which also brings a /dev/shm that is large enough for the tests' data.
    container:
      image: debian:12
      options: --privileged --volume /dev:/dev --volume /dev/shm:/dev/shm
    timeout-minutes: 90
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends build-essential ca-certificates curl git
      - uses: actions/checkout@v4
      # A newer clippy has more lints.
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          components: clippy, rustfmt
      - run: .ci/run
