# A tag such as v0.2.0 drafts a release for x86-64 and arm64: archives, npm packages and wheels for Linux and macOS, Debian
# packages, an image, and the client packages.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # A binary runs on the C library that it was built with, and on later ones.
    container: rust:1.95-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - name: Let the container's user read the runner's checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag is the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: apt-get update && apt-get install -y --no-install-recommends build-essential debhelper lintian python3 python3-venv
      - run: rustup component add llvm-tools
      - run: deploy/package/build --out dist
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: python3 -B tests/server_packages/developer.py dist
      - run: lintian --fail-on error dist/*.deb
      - run: apt-get install -y --no-install-recommends ./dist/*.deb && weir config --config /etc/weir/weir.toml
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist/weir*
          if-no-files-found: error

  macos:
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: dtolnay/rust-toolchain@1.95.0
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: deploy/package/build --out dist
      - run: python3 -B tests/server_packages/developer.py dist
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist/weir*
          if-no-files-found: error

  clients:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: src/client/pack dist
      - name: Check that the tag is their version
        run: |
          version=${GITHUB_REF_NAME#v}
          wheel_version=$(cd deploy/package && python3 -Bc 'import archives; print(archives.python_version(input()))' <<<"$version")
          ls "dist/weir-client-$version.tgz" "dist/weir_client-$wheel_version"-*.whl
      - uses: actions/upload-artifact@v4
        with:
          name: clients
          path: dist/weir*
          if-no-files-found: error

  images:
    needs: [ci, packages, macos, clients]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Build and push this architecture's image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$(dpkg --print-architecture)"
          docker build --file deploy/Dockerfile --tag "$image" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --rm "$image" --version
          docker push "$image"

  release:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Join both images under one tag
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum weir* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes weir* SHA256SUMS
