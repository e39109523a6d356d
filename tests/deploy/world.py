"""What the rules look at: the objects of one overlay, the facts of the Dockerfile, and questions about both."""

import re
from dataclasses import dataclass, field

ZONE = "topology.kubernetes.io/zone"


@dataclass
class World:
    """An overlay or release beside the image that it runs, and the names in the certificate that clients see."""

    objects: list
    image: "Image"
    certified: list
    # The NetworkPolicy peers that the user admits to the admin port.
    admitted: list = field(default_factory=list)
    # Whether the user has turned authentication off.
    is_open: bool = False

    def all(self, kind):
        return [item for item in self.objects if item["kind"] == kind]

    def named(self, kind, name):
        found = [item for item in self.all(kind) if item["metadata"]["name"] == name]
        return found[0] if found else None

    @property
    def workload(self):
        return self.all("StatefulSet")[0]

    @property
    def name(self):
        return self.workload["metadata"]["name"]

    @property
    def namespace(self):
        return self.workload["metadata"]["namespace"]

    @property
    def replicas(self):
        return self.workload["spec"].get("replicas", 1)

    @property
    def template(self):
        return self.workload["spec"]["template"]

    @property
    def pod(self):
        return self.template["spec"]

    @property
    def labels(self):
        return self.template["metadata"].get("labels", {})

    @property
    def container(self):
        return self.pod["containers"][0]

    @property
    def backup(self):
        """The template of the pods that take backups, or None."""
        specs = [job["spec"]["jobTemplate"]["spec"] for job in self.all("CronJob")]
        specs += [deployment["spec"] for deployment in self.all("Deployment")]
        return specs[0]["template"] if specs else None

    @property
    def ports(self):
        """The container's ports by name."""
        return {port.get("name"): port["containerPort"] for port in self.container.get("ports", [])}

    @property
    def shared_environment(self):
        """What comes from ConfigMaps as a whole."""
        merged = {}
        for source in self.container.get("envFrom", []):
            config = self.named("ConfigMap", source.get("configMapRef", {}).get("name"))
            merged.update(config["data"] if config else {})
        return merged

    def environment(self, ordinal):
        """The variables of one pod, as the kubelet would set them. A zone stands in for the machine's label."""
        pod = {"name": f"{self.name}-{ordinal}", "namespace": self.namespace, "labels": {ZONE: f"zone-{ordinal}"}}
        return self.shared_environment | variables(self.container, pod)


def secret_of(pod: dict, path: str) -> str | None:
    """The Secret from which a pod's container gets this file."""
    mounts = {mount["mountPath"]: mount["name"] for mount in pod["containers"][0].get("volumeMounts") or []}
    secrets = {volume["name"]: volume.get("secret", {}).get("secretName") for volume in pod.get("volumes") or []}
    return secrets.get(mounts.get(path.rpartition("/")[0]))


def variables(container, metadata):
    """The `env` of a container, resolved for the pod with this metadata."""
    fields = {f"metadata.{key}": metadata[key] for key in ("name", "namespace")}
    fields |= {f"metadata.labels['{key}']": value for key, value in metadata["labels"].items()}
    known = {}

    def expand(found):
        return known.get(found[1], found[0]) if found[1] else "$"

    for entry in container.get("env", []):
        if "value" in entry:
            known[entry["name"]] = re.sub(r"\$\$|\$\((\w+)\)", expand, entry["value"])
        else:
            known[entry["name"]] = fields.get(entry.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath"), "")
    return known


@dataclass
class Image:
    """What the Dockerfile's last stage says."""

    user: str = ""
    entrypoint: list = field(default_factory=list)
    command: list = field(default_factory=list)
    ports: set = field(default_factory=set)
    volumes: list = field(default_factory=list)
    environment: dict = field(default_factory=dict)
    version: str = ""


RULES = []


def rule(check):
    """Marks a check of a World: it yields a sentence for each thing that is wrong."""
    RULES.append(check)
    return check


def broken(world):
    """Every broken rule: (its name, the sentence).

    A rule that fails with an exception is reported under another name, so it does not count as having found its mistake.
    """
    found = []
    for check in RULES:
        try:
            found += [(check.__name__, sentence) for sentence in check(world)]
        except (AttributeError, IndexError, KeyError, TypeError, ValueError) as error:
            found.append((f"{check.__name__} cannot be applied", repr(error)))
    return found
