# shellcheck shell=bash
# Builds Weir for arm64. Under qemu, it must keep a stream through SIGKILL, and shut down gracefully.
# shellcheck source=tests/platforms/checks.sh
source /src/tests/platforms/checks.sh

triple=aarch64-unknown-linux-gnu
export CARGO_TARGET_DIR=/var/cache/weir-arm64 CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
env -C /src cargo build --frozen --no-default-features --target $triple \
    --config 'source.crates-io.replace-with="vendor"' --config 'source.vendor.directory="/var/cache/weir-crates"'
weir=(qemu-aarch64 "$CARGO_TARGET_DIR/$triple/debug/weir")
"${weir[@]}" --version

start() {
    "${weir[@]}" dev --listen 127.0.0.1:4437 --admin-listen 127.0.0.1:4439 &>>weir.log &
    node=$!
    eventually is_ready 4437
}

start
create_stream 4437
has_stream 4437
kill -KILL $node
fails wait $node
start
has_stream 4437
kill $node
wait $node
