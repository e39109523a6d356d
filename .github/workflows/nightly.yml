# All tests, also those that .ci/run leaves out for their cost.
name: nightly
on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  tests:
    runs-on: ubuntu-latest
    # As in the workflow `ci`.
    container:
      image: debian:12
      options: --privileged --volume /dev:/dev --volume /dev/shm:/dev/shm
    timeout-minutes: 150
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends build-essential ca-certificates curl git
      - uses: actions/checkout@v4
      - uses: dtolnay/rust-toolchain@1.95.0
      - run: tests/all --no-skips
