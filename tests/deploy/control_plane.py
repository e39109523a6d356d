"""A real Kubernetes control plane in the sandbox, and a stand-in for the kubelets that runs pods as processes."""

import json
import secrets
import ssl
import subprocess
import time
from datetime import UTC, datetime

import pods
from sandbox import GATEWAY, Failed, eventually, run
from world import ZONE

API = "127.0.0.1:24443"
ETCD = "http://127.0.0.1:24379"
CONTROLLERS = "statefulset,garbagecollector,disruption,persistentvolume-binder,pvc-protection"
NAMESPACE = "/api/v1/namespaces/weir"


class ControlPlane:
    """etcd, the API server, the controllers and the scheduler, with six machines in three zones."""

    def __init__(self, sandbox):
        self.sandbox, self.token = sandbox, secrets.token_hex(16)
        home = sandbox.directory("kubernetes")
        run(sandbox.weir, "cert", "ca", "--dir", home)
        run(sandbox.weir, "cert", "node", "api", "127.0.0.1", "--dir", home)
        self.tls = ssl.create_default_context(cafile=home / "ca.crt")
        (home / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.kubeconfig = home / "kubeconfig"
        self.kubectl("config", "set-cluster", "a", f"--server=https://{API}", f"--certificate-authority={home}/ca.crt")
        self.kubectl("config", "set-credentials", "a", f"--token={self.token}")
        self.kubectl("config", "set-context", "a", "--cluster=a", "--user=a", "--namespace=weir")
        self.kubectl("config", "use-context", "a")
        self.spawn(
            "etcd",
            f"--data-dir={home}/etcd",
            f"--listen-client-urls={ETCD}",
            f"--advertise-client-urls={ETCD}",
            "--listen-peer-urls=http://127.0.0.1:24380",
        )
        self.spawn(
            "kube-apiserver",
            f"--etcd-servers={ETCD}",
            "--bind-address=127.0.0.1",
            f"--secure-port={API.partition(':')[2]}",
            f"--advertise-address={GATEWAY}",
            f"--tls-cert-file={home}/api.crt",
            f"--tls-private-key-file={home}/api.key",
            f"--token-auth-file={home}/tokens",
            f"--service-account-issuer=https://{API}",
            f"--service-account-key-file={home}/api.crt",
            f"--service-account-signing-key-file={home}/api.key",
            "--service-cluster-ip-range=10.45.0.0/24",
            # No kubelet reports the machines as ready.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        eventually("the API server", lambda: self.call("GET", "/api/v1/namespaces/default"))
        common = (f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.spawn("kube-controller-manager", *common, f"--controllers={CONTROLLERS}")
        self.spawn("kube-scheduler", *common)
        self.add_machines_and_volumes()

    def add_machines_and_volumes(self):
        for name in ("a1", "a2", "b1", "b2", "c1", "c2"):
            metadata = {"name": name, "labels": {"kubernetes.io/hostname": name, ZONE: name[0]}}
            status = {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "10"}}
            self.call("POST", "/api/v1/nodes", {"metadata": metadata, "status": status})
        for number in range(12):
            path = str(self.sandbox.directory(f"volumes/pv-{number}"))
            spec = {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": path}}
            self.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"pv-{number}"}, "spec": spec})

    def spawn(self, program, *arguments):
        with (self.sandbox.logs / f"{program}.log").open("w") as log:
            subprocess.Popen([program, *arguments], stdout=log, stderr=log)

    def kubectl(self, *arguments):
        return run("kubectl", "--kubeconfig", self.kubeconfig, *arguments)

    def call(self, method, path, body=None):
        headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        body = body and json.dumps(body)
        status, text = pods.request(API, method, path, body, tls=self.tls, token=self.token, headers=headers)
        if status >= 300:
            raise Failed(f"{method} {path}: {status} {text}")
        return json.loads(text)

    def pods(self, namespace="weir"):
        return self.call("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]


class Kubelet:
    """Starts, restarts, probes and stops the scheduled pods of the namespace weir."""

    def __init__(self, plane):
        self.plane, self.containers = plane, {}

    def run(self):
        while True:
            for pod in self.plane.pods():
                if "nodeName" in pod["spec"]:
                    self.sync(pod)
            time.sleep(1)

    def sync(self, pod):
        metadata, spec = pod["metadata"], pod["spec"]
        path, node = f"{NAMESPACE}/pods/{metadata['name']}", self.containers.get(metadata["uid"])
        if "deletionTimestamp" in metadata:
            if node:
                node.process.terminate()
                node.process.wait(spec["terminationGracePeriodSeconds"])
            self.plane.call("DELETE", path, {"gracePeriodSeconds": 0})
            return
        if node is None:
            node = self.containers[metadata["uid"]] = pods.start(self.plane.sandbox, pod, dict(self.claims(spec)))
        elif node.process.poll() is not None:
            node.start()
        ready = {"type": "Ready", "status": str(pods.probe(node, spec["containers"][0], "readinessProbe"))}
        if not any(ready.items() <= condition.items() for condition in pod["status"].get("conditions", [])):
            ready["lastTransitionTime"] = datetime.now(UTC).isoformat(timespec="seconds")
            self.plane.call("PATCH", f"{path}/status", {"status": {"phase": "Running", "conditions": [ready]}})

    def claims(self, spec):
        for volume in spec["volumes"]:
            if source := volume.get("persistentVolumeClaim"):
                claim = self.plane.call("GET", f"{NAMESPACE}/persistentvolumeclaims/{source['claimName']}")
                yield volume["name"], self.plane.sandbox.directory(f"volumes/{claim['spec']['volumeName']}")
