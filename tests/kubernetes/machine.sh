#!/usr/bin/env bash
# machine.sh NUMBER HOST: process 1 of a machine with containerd, a kubelet and kube-proxy. cluster.sh creates its namespaces.
set -euo pipefail
(($$ == 1)) || { echo "error: only cluster.sh may start this" >&2 && exit 1; }
n=$1 host=$2
home=$PWD/machine$n address=10.200.0.1$n
mkdir "$home"/{lib,log,cni}
hostname "machine$n"

start() { "$@" >"logs/machine$n-$1.log" 2>&1 & }

until ip link show eth0 >/dev/null 2>&1; do sleep 0.1; done
ip link set lo up
ip addr add "$address/24" dev eth0
ip link set eth0 up
ip route add default via "$host"
echo 1 >/proc/sys/net/ipv4/ip_forward

# Mounted again, the hierarchies begin at this machine's cgroup.
controllers=$(awk -F: '$2 != "" {print $2}' /proc/self/cgroup)
umount -R /sys/fs/cgroup
mount -t sysfs sysfs /sys 2>/dev/null || true
mount -t tmpfs tmpfs /sys/fs/cgroup
for controller in $controllers; do
    mkdir "/sys/fs/cgroup/${controller#name=}"
    mount -t cgroup -o "${controller/name=/none,name=}" cgroup "/sys/fs/cgroup/${controller#name=}"
done

# These sysctls are the host's. A kubelet insists on three values, and gets them from files of its own.
for folder in vm kernel; do mount --bind -o ro /proc/sys/$folder /proc/sys/$folder; done
for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    echo "${setting#*=}" >"$home/${setting#*/}"
    mount --bind "$home/${setting#*/}" "/proc/sys/${setting%=*}"
done
mount -t tmpfs tmpfs /run
mount --bind "$home/lib" /var/lib
mount --bind "$home/log" /var/log
mount --make-rshared /

cat >"$home/cni/pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
 "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.$n.0/24"}}]}
END
cat >"$home/containerd.toml" <<END
version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "$home/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "example.test/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni = {bin_dir = "$TOOLS/debian/usr/lib/cni", conf_dir = "$home/cni"}
END
cat >"$home/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$host]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: "0%"}
# Changed Secrets reach the pods sooner than after the default minute.
syncFrequency: 10s
END

start containerd --config "$home/containerd.toml"
until ctr version >/dev/null 2>&1; do sleep 0.2; done
start kubelet --config "$home/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "$address" \
    --node-labels "topology.kubernetes.io/zone=zone$((n % 3))"
# The zeros keep it from changing the host's connection tracking.
start kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 --oom-score-adj 0 --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
# Unlike sleep, the shell reaps orphans.
wait
