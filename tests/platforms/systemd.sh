# shellcheck shell=bash
# Boots a throwaway copy of the Debian system, and runs service.sh in it.
# shellcheck source=tests/platforms/checks.sh
source /src/tests/platforms/checks.sh

mkdir /tmp/{changes,work,machine}
mount -t overlay -o lowerdir=/,upperdir=/tmp/changes,workdir=/tmp/work overlay /tmp/machine
SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --boot --register=no --keep-unit --private-network --link-journal=no \
    --directory /tmp/machine --bind-ro /src --bind-ro /step &>boot.log &
nspawn=$!

in_machine() {
    local children
    children=$(grep -lsE "^PPid:\s+$nspawn$" /proc/[0-9]*/status | cut -d/ -f3 || true)
    nsenter --all --target "$children" "$@"
}

eventually in_machine systemctl is-active multi-user.target
in_machine bash /src/tests/platforms/service.sh
