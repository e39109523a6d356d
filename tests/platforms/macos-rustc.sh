#!/usr/bin/env bash
# Wraps rustc. The crate libproc generates its bindings only on a Mac, but ships a copy of them for its documentation.
set -eu
if [[ ${CARGO_PKG_NAME:-} == libproc && -n ${OUT_DIR:-} ]]; then
    cp -p "$CARGO_MANIFEST_DIR/docs_rs/osx_libproc_bindings.rs" "$OUT_DIR"
fi
# An import that only Linux needs would greet a Mac's user with a warning.
if [[ ${CARGO_PKG_NAME:-} == weir* ]]; then
    exec "$@" --deny warnings
fi
exec "$@"
