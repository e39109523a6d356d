"""Takes a release through its life on a real control plane, and checks after each step that one stream is whole."""

import os
import re
import threading

import chart
import helm
import pods
from control_plane import NAMESPACE, ControlPlane, Kubelet
from processes import Stream
from sandbox import Failed, Sandbox, absolute, eventually, parser, run


def refused(message, action, *arguments, **values):
    try:
        action(*arguments, **values)
    except (Failed, helm.Refused) as error:
        assert message in str(error), error
    else:
        raise AssertionError(f"not refused: {message}")


class Release:
    """The release weir in the namespace weir."""

    def __init__(self, plane, root):
        self.plane, self.kubelet, self.stream = plane, Kubelet(plane), None
        self.chart, self.values = root / "deploy/chart", {}
        self.manual = (root / "src/docs/kubernetes.md").read_text()
        threading.Thread(target=self.kubelet.run, daemon=True).start()

    def apply(self, *flags, **changes):
        arguments = ["upgrade", "--install", "weir", self.chart, "--namespace", "weir", *flags]
        notes = helm.run(arguments, helm.with_image(self.values | changes), self.plane.kubeconfig)
        self.values |= changes
        return notes

    def upgrade(self, **changes):
        notes = self.apply("--wait", **changes)
        self.check()
        return notes

    def helm(self, *arguments):
        return run("helm", *arguments, "--namespace", "weir", "--kubeconfig", self.plane.kubeconfig)

    def nodes(self):
        return [self.kubelet.containers[pod["metadata"]["uid"]] for pod in self.plane.pods()]

    def wait(self):
        def is_rolled_out():
            workload = self.plane.call("GET", "/apis/apps/v1/namespaces/weir/statefulsets/weir")
            status = workload["status"]
            counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "availableReplicas")}
            is_current = status.get("observedGeneration") == workload["metadata"]["generation"]
            return is_current and counts == {self.values["replicas"]}

        eventually("the rollout", is_rolled_out, seconds=300)

    def check(self):
        self.wait()
        nodes = self.nodes()
        nodes[0].weir("cluster", "status", "--wait", "--nodes", len(nodes))
        self.stream = self.stream or Stream(nodes[0])
        self.stream.check(nodes)

    def follow_manual(self, heading):
        """Runs the first code block under the heading, but for `kubectl exec`, which needs a real kubelet."""
        block = re.search(rf"## {heading}\n.*?```sh\n(.*?)```", self.manual, re.DOTALL)[1]
        script = "\n".join(line for line in block.splitlines() if " exec " not in line)
        run("bash", "-ec", script, env=os.environ | {"KUBECONFIG": str(self.plane.kubeconfig)})


def restricted_pod_security_admits_the_pods(release):
    plane = release.plane
    for namespace in ("weir", "other"):
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})
    as_root = {"podSecurityContext": {"runAsUser": 0}}
    for name, values in ((chart.LONGEST_RELEASE, chart.CUSTOM), ("relaxed", chart.RELAXED), ("root", as_root)):
        # The class keeps these claims from taking the volumes.
        values = helm.with_image({"storage": {"className": "none"}} | values)
        for command in ("install", "upgrade"):
            helm.run([command, name, release.chart, "--namespace", "other"], values, plane.kubeconfig)
        # Helm 3 only warns of unknown fields in custom resources.
        rendered = plane.sandbox.scratch / "rendered.yaml"
        rendered.write_text(run("helm", "get", "manifest", name, "-n", "other", "--kubeconfig", plane.kubeconfig))
        plane.kubectl("apply", "--dry-run=server", "--validate=strict", "-f", rendered)
    events = "/api/v1/namespaces/other/events?fieldSelector=involvedObject.name=root-weir"
    eventually("the refusal of root", lambda: "violates PodSecurity" in str(plane.call("GET", events)))
    eventually("the pods of the other two releases", lambda: len(plane.pods("other")) == 5 + 3)


def one_node_grows_to_three_in_three_zones(release):
    assert "single copy" in release.upgrade(replicas=1, spread={"zones": "required"})
    assert "http://weir.weir.svc:4437" in release.upgrade(replicas=3)
    assert sorted(pod["spec"]["nodeName"][0] for pod in release.plane.pods()) == ["a", "b", "c"]


def harmful_upgrades_change_nothing(release):
    history = release.helm("history", "weir")
    refused("Expand the volumes", release.apply, storage={"size": "60Gi"})
    refused("storage.className", release.apply, storage={"className": "fast"})
    refused("from 3 to 1", release.apply, replicas=1)
    refused("from off to require", release.apply, tls={"enabled": True})
    assert release.helm("history", "weir") == history


def scaling_and_a_new_volume_size_restart_no_pod(release):
    nodes = release.nodes()
    release.plane.kubectl("delete", "statefulset", "weir", "--cascade=orphan")
    release.upgrade(storage={"size": "100Gi"})
    release.upgrade(replicas=4)
    (fourth,) = (row.split()[0] for row in nodes[0].weir("cluster", "nodes").splitlines() if "weir-3." in row)
    nodes[0].weir("cluster", "decommission", fourth, "--wait")
    release.apply(replicas=3)
    release.wait()
    nodes[0].weir("cluster", "remove", fourth)
    release.plane.kubectl("delete", "pvc", "data-weir-3")
    release.check()
    assert release.nodes() == nodes


def a_mistyped_setting_stops_one_pod_until_the_rollback(release):
    nodes = release.nodes()
    release.apply(config={"cache_byte": 1})
    eventually("the error in the log", lambda: "WEIR_CACHE_BYTE" in nodes[2].log.read_text())
    release.stream.check(nodes[:2])
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "weir-0"}}
    refused("disruption budget", release.plane.call, "POST", f"{NAMESPACE}/pods/weir-0/eviction", eviction)
    release.helm("rollback", "weir")
    del release.values["config"]
    release.check()
    assert release.nodes()[:2] == nodes[:2]


def a_new_version_with_tls_and_logins_rolls_out(release):
    sandbox = release.plane.sandbox
    release.chart = chart.copy_as(release.chart, sandbox.scratch / "next", version="9.0.0", appVersion="9.0.0")
    tls = pods.issue_certificates(sandbox, helm.render(release.chart, helm.SECURE))
    release.stream.access = {"tls": tls, "token": pods.create_token(sandbox, "weir-logins")}
    for step in ("accept", "use", "require"):
        notes = release.upgrade(**helm.SECURE | {"tls": {"enabled": True, "peers": step}})
        assert ("WARNING" in notes) == (step != "require"), notes
    assert {pod["spec"]["containers"][0]["image"] for pod in release.plane.pods()} == {"weir:9.0.0"}


def data_survives_a_stop_and_a_new_install(release):
    release.apply(replicas=0)
    release.wait()
    release.helm("uninstall", "weir")
    release.upgrade(replicas=3)


def a_lost_volume_is_replaced(release):
    release.follow_manual("Replace a node")
    release.check()


def one_node_recovers_from_a_lost_majority(release):
    release.follow_manual("Lost majority")
    release.check()
    release.upgrade(replicas=4)


STEPS = [
    restricted_pod_security_admits_the_pods,
    one_node_grows_to_three_in_three_zones,
    harmful_upgrades_change_nothing,
    scaling_and_a_new_volume_size_restart_no_pod,
    a_mistyped_setting_stops_one_pod_until_the_rollback,
    a_new_version_with_tls_and_logins_rolls_out,
    data_survives_a_stop_and_a_new_install,
    a_lost_volume_is_replaced,
    one_node_recovers_from_a_lost_majority,
]


def main():
    arguments = parser(__doc__)
    arguments.add_argument(
        "--crds", type=absolute, required=True, help="a directory with the CRDs Certificate, Issuer and ServiceMonitor"
    )
    options = arguments.parse_args()
    plane = ControlPlane(Sandbox(options, "api_server"))
    plane.kubectl("create", "-f", options.crds)
    eventually("the CRDs", lambda: plane.kubectl("wait", "--for=condition=Established", "crd", "--all"))
    release = Release(plane, options.root)
    for step in STEPS:
        step(release)
        print(f"deploy: passed: {step.__name__.replace('_', ' ')}")


if __name__ == "__main__":
    main()
