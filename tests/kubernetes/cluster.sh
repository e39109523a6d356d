#!/usr/bin/env bash
# cluster.sh DIR COMMAND...: runs the command beside a new Kubernetes of six machines in three zones, and removes that again.
# The programs are in $TOOLS. DIR is emptied, and gets the state and the logs.
#
# Safeguards: everything runs in namespaces that have no route out, and ends after two hours at most. The cgroups lie below
# the caller's. No setting of the host changes: the kubelets see its sysctls read-only (machine.sh).
set -euo pipefail
here=$(dirname "$(realpath "$0")")
host=10.200.0.1
machines=(1 2 3 4 5 6)

cgroups() { awk -F: '$2 != "" {sub("name=", "", $2); print "/sys/fs/cgroup/" $2 $3}' /proc/self/cgroup; }

start() { "$@" >"logs/$1.log" 2>&1 </dev/null & }

wait_for() {
    local deadline=$((SECONDS + 180))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || { echo "error: '$*' still fails: see $PWD/logs" >&2 && exit 1; }
        sleep 0.5
    done
}

start_control_plane() {
    local token
    token=$(openssl rand -hex 16)
    openssl genrsa -out accounts.key 2048 2>/dev/null
    echo "$token,admin,1,system:masters" >tokens
    cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
users: [{name: test, user: {token: "$token"}}]
clusters: [{name: test, cluster: {server: "https://$host:6443", certificate-authority: "$PWD/api/apiserver.crt"}}]
END
    chmod 600 "$KUBECONFIG"
    cat >admission.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults: {enforce: restricted}
END
    # Many clusters cache names for 30 s. Each restart of a pod would then take that much longer.
    cat >Corefile <<END
.:53 {
    bind $host
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG test
    }
    cache 5
}
END
    start etcd --data-dir etcd --unsafe-no-fsync
    start kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $host --advertise-address $host \
        --cert-dir api --token-auth-file tokens --authorization-mode RBAC --admission-control-config-file admission.yaml \
        --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
        --service-account-issuer https://$host:6443 --service-cluster-ip-range 10.96.0.0/24 \
        --kubelet-preferred-address-types InternalIP
    wait_for kubectl get --raw /readyz
    local common=(--kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false)
    start kube-controller-manager "${common[@]}" --root-ca-file api/apiserver.crt
    start kube-scheduler "${common[@]}"
    start coredns -conf Corefile
}

has_own_network() { [[ $(readlink "/proc/$1/ns/net") != "$(readlink /proc/$$/ns/net)" ]]; }

start_machine() {
    local n=$1 cgroup file
    mkdir "machine$n"
    (
        for cgroup in $(cgroups); do
            mkdir "$cgroup/$CGROUP_NAME-$n"
            if [[ $cgroup == */cpuset/* ]]; then
                for file in cpuset.{cpus,mems}; do cat "$cgroup/$file" >"$cgroup/$CGROUP_NAME-$n/$file"; done
            fi
            echo $BASHPID >"$cgroup/$CGROUP_NAME-$n/cgroup.procs"
        done
        exec unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc "$here/machine.sh" "$n" $host
    ) >"logs/machine$n.log" 2>&1 </dev/null &
    echo $! >"machine$n/pid"
    wait_for has_own_network $!
    ip link add "machine$n" type veth peer name eth0 netns $!
    ip link set "machine$n" master hub up
    ip route add "10.244.$n.0/24" via "10.200.0.1$n"
}

# As process 1 of the namespaces: when it ends, all others do.
if (($$ == 1)); then
    ip link set lo up
    # A bridge without an address of its own takes that of a port, and changes it as ports are added.
    ip link add hub address 02:00:00:00:00:01 up type bridge
    ip addr add $host/24 dev hub
    echo 1 >/proc/sys/net/ipv4/ip_forward
    echo "nameserver $host" >resolv.conf
    mount --bind resolv.conf /etc/resolv.conf
    start_control_plane
    for n in "${machines[@]}"; do start_machine "$n"; done
    # The command reaches Services through the kube-proxy of the first machine.
    ip route add 10.96.0.0/24 via 10.200.0.11
    wait_for kubectl wait --for=condition=Ready --timeout=1m "${machines[@]/#/node/machine}"
    timeout --foreground --signal KILL 2h "$@"
    exit
fi

((EUID == 0)) || { echo "error: the kubelets need root" >&2 && exit 1; }
[[ $(cgroups) == */memory/* ]] || { echo "error: the machines need cgroup v1" >&2 && exit 1; }
mkdir -p "$1"
cd "$1"
shift
exec {lock}<.
flock --nonblock $lock || { echo "error: another run uses $PWD" >&2 && exit 1; }
find . -mindepth 1 -delete
mkdir logs home

name=weir-kubernetes-$$
libraries=$(echo "$TOOLS"/debian/usr/lib/*-linux-gnu)
# The caller's variables, such as its KUBECONFIG, AWS keys and proxies, stay outside.
env -i TOOLS="$TOOLS" CGROUP_NAME=$name HOME="$PWD/home" KUBECONFIG="$PWD/kubeconfig" \
    PATH="$TOOLS/bin:$TOOLS/debian/usr/bin:$TOOLS/debian/usr/sbin:/usr/bin:/usr/sbin:/bin:/sbin" \
    LD_LIBRARY_PATH="$libraries" XTABLES_LIBDIR="$libraries/xtables" \
    unshare --net --mount --pid --fork --kill-child --mount-proc "$here/cluster.sh" "$@" &
namespaces=$!

remove_cgroups() {
    local cgroup status=0
    for cgroup in $(cgroups); do
        find "$cgroup" -mindepth 1 -depth -type d -path "*/$name-*" -delete || status=1
    done
    return $status
}

clean_up() {
    kill -KILL $namespaces 2>/dev/null || true
    wait_for remove_cgroups
    rm -rf machine? etcd images
}
trap clean_up EXIT
trap 'exit 1' HUP INT TERM
wait $namespaces
