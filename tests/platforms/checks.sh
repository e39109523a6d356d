# shellcheck shell=bash
# What the scripts share that run in the Debian system. The first command that fails ends the step.
set -Eeuo pipefail
trap 'echo "error: ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR

# Repeats a command until it succeeds.
eventually() {
    local deadline=$((SECONDS + 300))
    until "$@" &>/tmp/last-attempt; do
        if ((SECONDS > deadline)); then
            echo "error: waited in vain for $*: $(</tmp/last-attempt)" >&2
            return 1
        fi
        sleep 0.5
    done
}

fails() {
    if "$@"; then
        echo "error: '$*' succeeded, but should have failed" >&2
        return 1
    fi
}

# prints TEXT COMMAND...: the command's output has this text, whatever its exit code is.
prints() {
    local output
    output=$("${@:2}" 2>&1 || true)
    [[ $output == *"$1"* ]] || { echo "error: '${*:2}' did not print '$1', but: $output" >&2 && return 1; }
}

http() { curl --silent --show-error --fail --max-time 30 "$@"; }

# These take a node's client port.
is_ready() { http "http://127.0.0.1:$(($1 + 2))/readyz"; }
create_stream() { http -X PUT -H 'Content-Type: text/plain' --data hello "http://127.0.0.1:$1/v1/stream/greeting"; }
has_stream() { [ "$(http "http://127.0.0.1:$1/v1/stream/greeting?offset=-1" || true)" = hello ]; }
