# shellcheck shell=bash
# Installs the programs that tests and lints need: system packages by apt, the others into the target directory.
# The tests install their npm and PyPI packages themselves (tests/harness/packages.rs).

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Debian leaves sbin, with nginx and mkfs.ext4, out of ordinary users' PATH.
PATH=$PATH:/usr/sbin:/sbin:${CARGO_HOME:-$HOME/.cargo}/bin
machine=$(uname -m)
go_arch=${machine/x86_64/amd64}
go_arch=${go_arch/aarch64/arm64}

has() { command -v "$1" >/dev/null; }

fail() {
    echo "error: $*" >&2
    exit 1
}

install_system_packages() {
    local packages=() as_root=()
    { has cc && has make; } || packages+=(build-essential)
    has chromium || has chromium-browser || has google-chrome || packages+=(chromium)
    has curl || packages+=(ca-certificates curl)
    if has dpkg; then
        { has dh && dpkg-checkbuilddeps deploy/package/debian/control 2>/dev/null; } || packages+=(build-essential debhelper)
    fi
    has faketime || packages+=(faketime)
    has git || packages+=(git)
    has ip || packages+=(iproute2)
    has mkfs.ext4 || packages+=(e2fsprogs)
    has nginx || packages+=(nginx-light)
    { has node && has npm; } || packages+=(nodejs npm)
    python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3 python3-venv)
    has script || packages+=(bsdutils)
    has unshare || packages+=(util-linux)
    ((${#packages[@]})) || return 0

    has apt-get || fail "install your system's equivalents of these Debian packages: ${packages[*]}"
    if ((EUID != 0)); then
        has sudo || fail "sudo is missing, so run this as root first: apt-get install ${packages[*]}"
        as_root=(sudo)
    fi
    echo "installing ${packages[*]}"
    "${as_root[@]}" apt-get update -qq
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${packages[@]}"
}

# install_tool PROGRAM PACKAGE VERSION URL: puts a pinned program on PATH. It is conda-forge's PACKAGE if micromamba is
# installed, and otherwise its makers' release at URL, in which @ stands for the version.
install_tool() {
    local prefix=$target/tools/$1-$3 url=${4//@/$3}
    if [ ! -e "$prefix/.installed" ]; then
        echo "installing $1 $3"
        rm -rf "$prefix"
        if has micromamba; then
            micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "$2=$3"
        elif [[ $url == *.tar.gz ]]; then
            mkdir -p "$prefix"
            curl -fsSL "$url" | tar -C "$prefix" --no-same-owner -xz
        else
            curl -fsSL --create-dirs -o "$prefix/$1" "$url"
            chmod +x "$prefix/$1"
        fi
        touch "$prefix/.installed"
    fi
    local directory
    directory=$(find "$prefix" -name "$1" -xtype f -executable -printf %h -quit)
    PATH=${directory:?$prefix lacks $1}:$PATH
}

set_up_tests() {
    has cargo || fail "install Rust 1.90 or later first: https://rustup.rs"
    install_system_packages
    python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || fail "the tests need Python 3.11 or later"
    # Debian 12 and Ubuntu 24.04 have Node.js 18.
    if ! printf 'v20.19\n%s\n' "$(node --version)" | sort --version-sort --check=quiet; then
        install_tool node nodejs 20.20.2 "https://nodejs.org/dist/v@/node-v@-linux-${go_arch/amd64/x64}.tar.gz"
    fi
    install_tool helm kubernetes-helm 4.2.0 "https://get.helm.sh/helm-v@-linux-$go_arch.tar.gz"
    install_tool kubectl kubernetes-client 1.34.3 "https://dl.k8s.io/release/v@/bin/linux/$go_arch/kubectl"
    install_tool docker-compose docker-compose 5.5.1 \
        "https://github.com/docker/compose/releases/download/v@/docker-compose-linux-$machine"
}
