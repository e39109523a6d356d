# shellcheck shell=bash
# Installs the programs that tests and lints need: system packages by apt, the others into the target directory.
# The tests install their npm and PyPI packages themselves (tests/kit/rust/packages.rs).
# A program that cannot be installed is no error here: the tests that need it fail, and name it.

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
runtimes=$target/tools/runtimes
# Debian leaves sbin, with nginx and mkfs.ext4, out of ordinary users' PATH.
PATH=$PATH:/usr/sbin:/sbin:${CARGO_HOME:-$HOME/.cargo}/bin:$runtimes
machine=$(uname -m)
go_arch=${machine/x86_64/amd64}
go_arch=${go_arch/aarch64/arm64}
nextest_url=https://github.com/nextest-rs/nextest/releases/download/cargo-nextest-@
nextest_url+=/cargo-nextest-@-$machine-unknown-linux-gnu.tar.gz
node_url=https://nodejs.org/dist/v@/node-v@-linux-${go_arch/amd64/x64}.tar.gz
python_url=https://releases.astral.sh/github/python-build-standalone/releases/download/20261021
python_url+=/cpython-@%2B20261021-$machine-unknown-linux-gnu-install_only_stripped.tar.gz
# The versions that the client packages are tested on. tests/client_packages/runtimes pins Deno and Bun.
client_runtimes=(
    "node-oldest node nodejs 20.19.6 $node_url"
    "node-newest node nodejs 26.10.0 $node_url"
    "python-oldest python3 python 3.11.17 $python_url"
    "python-newest python3 python 3.15.1 $python_url"
)

has() { command -v "$1" >/dev/null; }

fail() {
    echo "error: $*" >&2
    exit 1
}

missing_system_packages() {
    local packages=()
    { has cc && has make; } || packages+=(build-essential)
    # Debian has a browser without windows, which needs a quarter of the CPU time.
    if grep -qsx ID=debian /etc/os-release; then
        has chromium-headless-shell || packages+=(chromium-headless-shell)
    else
        has chromium || has chromium-browser || has google-chrome || packages+=(chromium)
    fi
    has curl || packages+=(ca-certificates curl)
    if has dpkg; then
        { has dh && dpkg-checkbuilddeps deploy/package/debian/control 2>/dev/null; } || packages+=(build-essential debhelper)
    fi
    has faketime || packages+=(faketime)
    has git || packages+=(git)
    has ip || packages+=(iproute2)
    has mkfs.ext4 || packages+=(e2fsprogs)
    has mkfs.xfs || packages+=(xfsprogs)
    has nginx || packages+=(nginx-light)
    has openssl || packages+=(openssl)
    python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3 python3-venv)
    has script || packages+=(bsdutils)
    has unshare || packages+=(util-linux)
    echo "${packages[*]}"
}

install_system_packages() {
    local as_root=()
    if ((EUID != 0)); then
        as_root=(sudo)
        # Without a terminal, nobody could type a password.
        [ -t 0 ] && [ -t 1 ] || as_root+=(--non-interactive)
        has sudo || return
    fi
    has apt-get && "${as_root[@]}" apt-get update -qq &&
        "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
}

is_installed() { [ -e "$target/tools/$1-$3/.installed" ]; }

# Moves this subshell into a temporary directory, and sets `apt` to a command with package lists of its own there.
enter_private_apt() {
    has apt-get && work=$(mktemp -d) && cd "$work" && mkdir -p lists/partial archives/partial || return
    trap 'rm -rf "$work"' EXIT
    apt=(apt-get -qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o APT::Sandbox::User=root)
    "${apt[@]}" update
}

# unpack_server PROGRAM DIRECTORY PACKAGE...: unpacks packages, and the libraries that the system lacks for them. Installing them
# would start a service.
unpack_server() (
    prefix=$target/tools/$1
    enter_private_apt && mkdir -p "$prefix" "$runtimes" || exit
    mapfile -t needed < <("${apt[@]}" install --simulate --no-install-recommends "${@:3}" | awk '/^Inst lib/ { print $2 }')
    "${apt[@]}" download "${@:3}" "${needed[@]}" || exit
    for package in *.deb; do
        dpkg-deb --fsys-tarfile "$package" | tar -C "$prefix" --no-same-owner -x || exit
    done
    printf '#!/bin/bash\nLD_LIBRARY_PATH=%q exec %q "$@"\n' \
        "$prefix/usr/lib/$machine-linux-gnu:$prefix/lib/$machine-linux-gnu" "$prefix/$2/$1" >"$runtimes/$1"
    chmod +x "$runtimes/$1"
)

# Each with its directory and its packages.
servers=("haproxy usr/sbin haproxy" "redis-server usr/bin redis-server redis-tools")

has_server() { "$1" -v &>/dev/null; }

# unpack_from_apt PROGRAM PACKAGES PREFIX: takes a program out of the first of the comma-separated packages that has it.
# This needs no root, and starts no service, as installing the package might.
unpack_from_apt() (
    enter_private_apt && mkdir -p "$3" || exit
    for package in ${2//,/ }; do
        "${apt[@]}" download "$package" 2>/dev/null &&
            dpkg-deb --fsys-tarfile "$package"_*.deb | tar -C "$3" --no-same-owner -x "./usr/bin/$1" && exit
    done
)

# install_tool PROGRAM PACKAGE VERSION URL: puts a pinned program on PATH. It is conda-forge's PACKAGE if micromamba is
# installed, and otherwise its makers' release at URL, in which @ stands for the version. For a program that conda-forge
# lacks, PACKAGE is apt:PACKAGES, and the distribution's version comes first.
install_tool() {
    local prefix=$target/tools/$1-$3 url=${4//@/$3}
    if ! is_installed "$@"; then
        echo "installing $1 $3"
        rm -rf "$prefix"
        if [[ $2 == apt:* ]] && unpack_from_apt "$1" "${2#apt:}" "$prefix"; then
            true
        elif [[ $2 != apt:* ]] && has micromamba; then
            micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "$2=$3"
        elif [[ $url == *.tar.gz ]]; then
            mkdir -p "$prefix"
            curl -fsSL "$url" | tar -C "$prefix" --no-same-owner -xz
        else
            curl -fsSL --create-dirs -o "$prefix/$1" "$url" && chmod +x "$prefix/$1"
        fi || return
        touch "$prefix/.installed"
    fi
    local directory
    directory=$(find "$prefix" -name "$1" -xtype f -executable -printf %h -quit)
    PATH=${directory:?$prefix lacks $1}:$PATH
}

# install_runtime ALIAS PROGRAM PACKAGE VERSION URL: like install_tool, but the program is only a link in $runtimes, so
# that it replaces no other version.
install_runtime() (
    mkdir -p "$runtimes" && rm -f "$runtimes/$1" || exit
    install_tool "${@:2}" && ln -s "$(command -v "$2")" "$runtimes/$1"
)

check_python() {
    python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || fail "the tests need Python 3.11 or later"
}

set_up_tests() {
    if has python3; then check_python; fi
    has cargo || fail "install Rust 1.95 or later first: https://rustup.rs"
    local packages tool words missing=() tools=(
        "cargo-nextest cargo-nextest 0.9.132 $nextest_url"
        "helm kubernetes-helm 4.2.0 https://get.helm.sh/helm-v@-linux-$go_arch.tar.gz"
        "kubectl kubernetes-client 1.34.3 https://dl.k8s.io/release/v@/bin/linux/$go_arch/kubectl"
        "docker-compose docker-compose 5.5.1 https://github.com/docker/compose/releases/download/v@/docker-compose-linux-$machine"
        "promtool apt:promtool,prometheus 2.42.0 https://github.com/prometheus/prometheus/releases/download/v@/prometheus-@.linux-$go_arch.tar.gz"
    )
    # Debian 12 and Ubuntu 24.04 have Node.js 18.
    if ! { has npm && printf 'v22.18\n%s\n' "$(node --version)" | sort --version-sort --check=quiet; }; then
        tools+=("node nodejs 24.16.0 $node_url")
    fi
    for tool in "${tools[@]}" "${client_runtimes[@]#* }"; do
        read -ra words <<<"$tool"
        is_installed "${words[@]}" || missing+=("${words[0]}-${words[2]}")
    done
    for tool in "${servers[@]%% *}"; do
        has_server "$tool" || missing+=("$tool")
    done
    read -ra packages <<<"$(missing_system_packages)"

    echo "== to be installed"
    echo "system packages, with apt as root: ${packages[*]:-none}"
    echo "tools, into $target/tools: ${missing[*]:-none}"
    echo "pinned npm and PyPI packages, into $target/tmp: when a test first needs them"
    if ((${#packages[@]})) && ! install_system_packages "${packages[@]}"; then
        echo "warning: cannot install the Debian packages ${packages[*]}; tests that need them will fail" >&2
    fi
    for tool in "${tools[@]}"; do
        read -ra words <<<"$tool"
        install_tool "${words[@]}" || echo "warning: cannot install ${words[0]}; tests that need it will fail" >&2
    done
    for tool in "${client_runtimes[@]}"; do
        read -ra words <<<"$tool"
        install_runtime "${words[@]}" || echo "warning: cannot install ${words[0]}; tests that need it will fail" >&2
    done
    for tool in "${servers[@]}"; do
        read -ra words <<<"$tool"
        has_server "${words[0]}" || unpack_server "${words[@]}" ||
            echo "warning: cannot install ${words[0]}; tests that need it will fail" >&2
    done
    has cc || fail "the build needs a C compiler"
    check_python
}
