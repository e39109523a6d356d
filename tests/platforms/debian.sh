# shellcheck shell=bash disable=SC2154  # tests/platforms/run sets the variables.
# A Debian system of the checks' own, so that they install nothing on the machine.

debian=$cache/debian

bootstrap_debian() (
    enter_private_apt
    "${apt[@]}" download debootstrap debian-archive-keyring
    for package in *.deb; do dpkg-deb --extract "$package" .; done
    rm -rf --one-file-system "$debian"
    DEBOOTSTRAP_DIR=$PWD/usr/share/debootstrap unshare --mount usr/sbin/debootstrap --variant=minbase \
        --keyring="$PWD/usr/share/keyrings/debian-archive-keyring.gpg" bookworm "$debian"
    echo 'deb http://deb.debian.org/debian-security bookworm-security main' >>"$debian/etc/apt/sources.list"
    echo force-unsafe-io >"$debian/etc/dpkg/dpkg.cfg.d/no-sync"
    chroot "$debian" dpkg --add-architecture arm64
    touch "$debian/.installed"
)

# Installs these packages there.
install_in_debian() {
    ((EUID == 0)) || fail "this step needs root, for its namespaces and mounts"
    [ -e "$debian/.installed" ] || bootstrap_debian
    cp /etc/hosts /etc/resolv.conf "$debian/etc"
    local apt_get=(unshare --pid --fork --mount --root "$debian" env DEBIAN_FRONTEND=noninteractive LC_ALL=C apt-get -qq)
    "${apt_get[@]}" update
    echo "installing $*"
    "${apt_get[@]}" install --yes --no-install-recommends curl iproute2 "$@" &>"$step_dir/apt.log" ||
        fail "the packages could not be installed: see $step_dir/apt.log"
}

# Runs a command there, in namespaces without a network. It sees the checkout as /src, and the step's folder as /step.
in_debian() (
    hierarchy=$(findmnt --types cgroup2 --noheadings --first-only --output TARGET) || fail "this step needs cgroup v2"
    cgroup=$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/weir-platforms-$$
    mkdir "$cgroup"
    trap 'find "$cgroup" -depth -type d -delete' EXIT
    (
        echo $BASHPID >"$cgroup/cgroup.procs"
        exec unshare --mount --net --uts --ipc --cgroup --pid --kill-child tests/platforms/enter "$debian" "$step_dir" "$@"
    )
)
