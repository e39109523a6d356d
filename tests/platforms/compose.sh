# shellcheck shell=bash
# Runs the Dockerfile's last stage and the unchanged compose file under podman.
# shellcheck source=tests/platforms/checks.sh
source /src/tests/platforms/checks.sh

export CONTAINERS_CONF=/tmp/containers.conf DOCKER_HOST=unix:///run/podman.sock
cat >$CONTAINERS_CONF <<END
[containers]
cgroups = "disabled"
log_driver = "k8s-file"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "/tmp/networks"
END
mkdir -p containers /var/lib/containers
mount --bind containers /var/lib/containers
# Not every kernel has nftables.
iptables --table nat --list &>/dev/null || update-alternatives --set iptables /usr/sbin/iptables-legacy
image=$(sed -n 's/^  image: //p' /src/deploy/compose.yaml)

compose() { ./docker-compose --file /src/deploy/compose.yaml --progress quiet "$@"; }

# There is no registry here. The binary's libraries stand in for the base image, and the binary for the build stage.
build_image() {
    local base
    base=$(sed -n 's/^FROM //p' /src/deploy/Dockerfile | tail -1)
    ldd weir | grep -o '/[^ ]*' | cut -c2- | tar -C / --dereference --files-from - -c | podman import --quiet - "$base"
    install -D weir context/image/usr/local/bin/weir
    install -d -m 0750 context/image/var/lib/weir
    printf 'FROM scratch AS build\nCOPY image /image\n' >context/Dockerfile
    sed -n "\\|^FROM $base|,\$p" /src/deploy/Dockerfile >>context/Dockerfile
    podman build --quiet --pull=never --tag "docker.io/library/$image" context
}

podman --version
build_image
podman system service --time 0 $DOCKER_HOST &>podman.log &
eventually compose ps

echo "Three nodes become healthy"
compose up --detach --no-build
for port in 4437 4447 4457; do eventually is_ready $port; done
# Podman needs systemd to run health checks by itself, so `up --wait` would never return.
for node in 1 2 3; do eventually podman healthcheck run weir-weir-$node-1; done
eventually create_stream 4437

echo "The stream survives a killed node, and new containers"
compose kill weir-1
fails is_ready 4437
eventually has_stream 4447
compose stop weir-2
[ "$(podman inspect --format '{{.State.ExitCode}}' weir-weir-2-1)" = 0 ]
compose down
compose up --detach --no-build
eventually has_stream 4437
compose down --volumes

echo "The error about an unwritable folder names the image's user"
mkdir folder
prints 'user 65532' podman run --rm --timeout 60 --volume /step/folder:/var/lib/weir "$image"

echo "The image refuses callers at a published port until it is told whom to serve"
podman run --detach --name plain --publish 127.0.0.1:4437:4437 --publish 127.0.0.1:4439:4439 "$image"
eventually is_ready 4437
prints 403 create_stream 4437
podman rm --force --volumes plain

echo "Published ports reach the nodes of weir dev"
podman run --detach --name dev --publish 127.0.0.1:4437:4437 --publish 127.0.0.1:4457:4457 \
    --env WEIR_AUTH=off "$image" dev --nodes 3
eventually create_stream 4437
eventually has_stream 4457
podman rm --force --volumes dev
