# shellcheck shell=bash
# What the tests and their build inherit from the shell.

# The tests' nodes would inherit the settings that you use for your own. The settings of the tests themselves stay.
reset_environment() {
    local name
    for name in "${!WEIR_@}" "${!OTEL_@}" "${!CLICOLOR@}" "${!RUST_TEST_@}" PYTHONOPTIMIZE; do
        [[ $name =~ ^WEIR_(TEST|CRASH_|JOURNAL_CRASH_|MODEL_) ]] || unset "$name"
    done
    export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-${WEIR_TEST_SEED:-1}}
    export NO_PROXY="${NO_PROXY:-${no_proxy:-}},localhost,127.0.0.1,127.0.0.0/8,::1"
    export no_proxy=$NO_PROXY
    umask 022
    ulimit -Sn 65536 2>/dev/null || ulimit -Sn hard
}

# Cargo reuses a build only if it has the same wrapper of the compiler.
use_shared_build() {
    export RUSTC_WORKSPACE_WRAPPER=${RUSTC_WORKSPACE_WRAPPER:-$PWD/tests/runner/rustc}
}
