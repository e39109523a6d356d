"""Rules for what no run shows, such as security and time limits. tests/kubernetes shows that the manifests work."""

import re
from collections.abc import Iterator

from world import ZONE, World, rule, secret_of

# What the program needs after WEIR_DRAIN_TIMEOUT: to flush (src/docs/cluster.md, "Shut down"), and to hand over.
FLUSH_SECONDS = 10
HAND_OVER_SECONDS = 5
MAX_GRACE_SECONDS = 300
# Opening the storage takes seconds; a slow disk and a large journal take longer, and being killed does not help.
MIN_STARTUP_SECONDS = 300
MIN_LIVENESS_SECONDS = 30


def seconds(text):
    units = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}
    parts = re.findall(r"(\d+)(ms|s|m|h)", text)
    if not parts or "".join(number + unit for number, unit in parts) != text.replace(" ", ""):
        raise ValueError(f"{text} is no duration")
    return sum(int(number) * units[unit] for number, unit in parts)


def is_subset(selector, labels):
    return bool(selector) and all(labels.get(key) == value for key, value in selector.items())


def match_labels(selector):
    """The labels of a selector; None when it has expressions, which these rules do not follow."""
    return None if selector.get("matchExpressions") else selector.get("matchLabels", {})


@rule
def everything_is_in_one_namespace(world):
    for item in world.objects:
        if item["kind"] == "Namespace":
            yield "a Namespace is part of the overlay: `kubectl delete -k` would delete the volumes with it"
        elif item["metadata"].get("namespace") != world.namespace:
            yield f"{item['kind']} {item['metadata']['name']} is not in namespace {world.namespace}"


@rule
def clients_have_a_service(world):
    services = [item for item in world.all("Service") if item["spec"].get("clusterIP") != "None"]
    if len(services) != 1:
        yield f"there should be one service for clients, not {len(services)}"
    for service in services:
        if [port.get("targetPort") for port in service["spec"]["ports"]] != ["clients"]:
            yield f"service {service['metadata']['name']} should lead to the clients' port and to no other"
        if service["spec"].get("publishNotReadyAddresses"):
            yield f"service {service['metadata']['name']} sends clients to nodes that are not ready"


@rule
def empty_nodes_find_all_pods(world: World) -> Iterator[str]:
    """Otherwise the pods in WEIR_NODES form a second cluster if all of them lose their volumes."""
    name = world.workload["spec"]["serviceName"]
    discover = world.environment(0).get("WEIR_DISCOVER")
    if world.replicas > 1 and discover != f"{name}:{world.ports['peers']}":
        yield f"WEIR_DISCOVER is {discover}, and should be the headless service {name} with the peers' port"


@rule
def authentication_is_on_unless_the_user_turns_it_off(world: World) -> Iterator[str]:
    settings = world.environment(0)
    wanted, token_file = "off" if world.is_open else "on", settings.get("WEIR_AUTH_TOKEN_FILE", "")
    if settings.get("WEIR_AUTH") != wanted:
        yield f"WEIR_AUTH is {settings.get('WEIR_AUTH')} instead of {wanted}"
    if world.is_open:
        if token_file or secret_of(world.pod, "/etc/weir/logins/token"):
            yield "authentication is off, but the pods need a token"
    elif not secret_of(world.pod, token_file):
        yield f"WEIR_AUTH_TOKEN_FILE is '{token_file}', which is in no Secret"


@rule
def only_nodes_reach_the_inner_ports(world):
    policies = world.all("NetworkPolicy")
    if len(policies) != 1:
        yield f"there should be one NetworkPolicy, not {len(policies)}"
        return
    spec = policies[0]["spec"]
    if not is_subset(match_labels(spec["podSelector"]), world.labels):
        yield "the NetworkPolicy does not select the nodes"
    if spec.get("policyTypes") != ["Ingress"]:
        yield "the NetworkPolicy should govern ingress and nothing else"
    open_ports, inner_ports = [], []
    backups = world.backup and [{"podSelector": {"matchLabels": world.backup["metadata"]["labels"]}}]
    for entry in spec.get("ingress", []):
        names = [port.get("port") for port in entry.get("ports", [])]
        if not names:
            yield "the NetworkPolicy opens every port"
        sources = entry.get("from", [])
        if sources and sources in (world.admitted, backups) and names == ["admin"]:
            continue
        (inner_ports if sources else open_ports).extend(names)
        for source in sources:
            if list(source) != ["podSelector"] or not is_subset(match_labels(source["podSelector"]), world.labels):
                yield f"the NetworkPolicy lets {source} in, which are not the nodes"
    if open_ports != ["clients"]:
        yield f"open to everybody is {open_ports}, and should be the clients' port alone"
    if sorted(inner_ports) != ["admin", "peers"]:
        yield f"open to nodes is {inner_ports}, and should be admin and peers"
    for name in {*open_ports, *inner_ports} - set(world.ports):
        yield f"the NetworkPolicy names port {name}, which the container does not have"


@rule
def certificates_have_the_advertised_names(world):
    if not world.environment(0).get("WEIR_TLS_CERT"):
        return
    for ordinal in range(world.replicas):
        for key in ("WEIR_CLIENT_ADVERTISE", "WEIR_ADMIN_ADVERTISE"):
            host = world.environment(ordinal)[key].rpartition(":")[0]
            # A wildcard stands for one label.
            if not {host, f"*.{host.partition('.')[2]}"} & set(world.certified):
                yield f"{key} of node {ordinal} is {host}, and the certificate has {world.certified}"


@rule
def probes_mean_what_they_say(world):
    for name, path in (("startupProbe", "/livez"), ("livenessProbe", "/livez"), ("readinessProbe", "/readyz")):
        probe = world.container.get(name)
        if probe is None:
            yield f"there is no {name}"
            continue
        request = probe.get("httpGet", {})
        if request.get("path") != path:
            yield f"{name} asks {request.get('path')} instead of {path}"
        if request.get("port") != "admin" or "admin" not in world.ports:
            yield f"{name} asks port {request.get('port')}, which is not the named port admin"
        patience = probe.get("periodSeconds", 10) * probe.get("failureThreshold", 3)
        least = {"startupProbe": MIN_STARTUP_SECONDS, "livenessProbe": MIN_LIVENESS_SECONDS}.get(name, 0)
        if patience < least:
            yield f"{name} gives up after {patience} s, and should wait {least} s"


@rule
def trust_does_not_depend_on_a_certificates_secret(world: World) -> Iterator[str]:
    """Such a secret has one CA at a time, and none if the CA is public."""
    settings = world.environment(0)
    for trust, certificate in ("WEIR_CA", "WEIR_TLS_CERT"), ("WEIR_PEER_TLS_CA", "WEIR_PEER_TLS_CERT"):
        folder = settings.get(certificate, "").rpartition("/")[0]
        if folder and settings.get(trust, "").startswith(f"{folder}/"):
            yield f"{trust} is in the secret of {certificate}"


@rule
def the_end_is_graceful_and_bounded(world):
    stop = world.container.get("lifecycle", {}).get("preStop", {})
    if set(stop) - {"sleep"}:
        yield f"preStop runs {sorted(stop)}, and the image has nothing to run"
    needed = stop.get("sleep", {}).get("seconds", 0) + seconds(world.environment(0)["WEIR_DRAIN_TIMEOUT"])
    needed += FLUSH_SECONDS + HAND_OVER_SECONDS
    grace = world.pod.get("terminationGracePeriodSeconds", 30)
    if not needed <= grace <= MAX_GRACE_SECONDS:
        yield f"terminationGracePeriodSeconds is {grace}, and should be from {needed:g} to {MAX_GRACE_SECONDS}"


@rule
def nodes_are_apart(world):
    affinity = world.pod.get("affinity", {}).get("podAntiAffinity", {})
    for key, terms in (
        ("kubernetes.io/hostname", affinity.get("requiredDuringSchedulingIgnoredDuringExecution", [])),
        (ZONE, world.pod.get("topologySpreadConstraints", [])),
    ):
        selectors = [match_labels(term["labelSelector"]) for term in terms if term["topologyKey"] == key]
        if not any(is_subset(selector, world.labels) for selector in selectors):
            yield f"the nodes are not spread by {key}"


@rule
def the_pod_has_no_more_rights_than_it_needs(world):
    pod, own = world.pod.get("securityContext", {}), world.container.get("securityContext", {})
    if pod.get("runAsNonRoot") is not True or not pod.get("runAsUser") or not pod.get("runAsGroup"):
        yield "the pod may run as root, or under an unknown user"
    if {"runAsUser", "runAsGroup", "runAsNonRoot", "seccompProfile"} & set(own):
        yield "the container overrides the pod's user or seccomp profile"
    if pod.get("fsGroup") != pod.get("runAsGroup"):
        yield "the volume does not belong to the program's group"
    if pod.get("seccompProfile") != {"type": "RuntimeDefault"}:
        yield "the seccomp profile is not RuntimeDefault"
    if own.get("readOnlyRootFilesystem") is not True:
        yield "the root file system may be written to"
    if own.get("allowPrivilegeEscalation") is not False or own.get("privileged"):
        yield "the container may gain rights"
    if own.get("capabilities") != {"drop": ["ALL"]}:
        yield "the container keeps capabilities"
    if any(world.pod.get(key) for key in ("hostNetwork", "hostPID", "hostIPC", "initContainers")):
        yield "the pod shares something with its machine, or runs another container first"
    if world.pod.get("automountServiceAccountToken") is not False:
        yield "the pod gets a token for the API server"
    if world.named("ServiceAccount", world.pod.get("serviceAccountName")) is None:
        yield f"service account {world.pod.get('serviceAccountName')} is not part of the overlay"


@rule
def memory_is_bounded_and_cpu_is_not(world):
    resources = world.container.get("resources", {})
    if not {"cpu", "memory"} <= set(resources.get("requests", {})):
        yield "the pod requests no CPU or no memory, so it is the first to be evicted"
    if set(resources.get("limits", {})) != {"memory"}:
        yield "there should be a limit on memory, and none on CPU"


@rule
def the_memory_limit_holds_what_the_settings_allow(world):
    def setting(key, default):
        return int(world.environment(0).get(key, default))

    mib = 1 << 20
    text = str(world.container.get("resources", {}).get("limits", {}).get("memory", "0"))
    units = {"Gi": 1 << 30, "Mi": mib}
    limit = int(text[:-2]) * units[text[-2:]] if text[-2:] in units else int(text)
    # The shares of src/docs/memory.md; the fourth term is all that have no setting.
    budget = setting("WEIR_MEMORY_BYTES", 0) or limit
    allowed = (
        setting("WEIR_CACHE_BYTES", min(budget // 8, 256 * mib))
        + setting("WEIR_MAX_INFLIGHT_BODY_BYTES", min(budget // 16, 512 * mib))
        + setting("WEIR_MAX_INFLIGHT_ANSWER_BYTES", min(budget // 16, 512 * mib))
        + min(budget * 7 // 16, 1008 * mib)
        + setting("WEIR_MAX_CONNECTIONS", 0) * 20 * 1024
    )
    if limit * 4 < allowed * 5:
        yield f"the settings allow {allowed // mib} MiB and a quarter more is needed: the limit is {limit // mib} MiB"


@rule
def the_image_is_the_one_that_is_built(world):
    image, container, pod = world.image, world.container, world.pod.get("securityContext", {})
    if f"{pod.get('runAsUser')}:{pod.get('runAsGroup')}" != image.user:
        yield f"the pod runs as {pod.get('runAsUser')}:{pod.get('runAsGroup')}, the image as {image.user}"
    if set(world.ports.values()) != image.ports:
        yield f"the container has ports {sorted(world.ports.values())}, the image {sorted(image.ports)}"
    if "command" in container or container.get("args") != image.command:
        yield f"the container runs {container.get('command')} {container.get('args')}, the image {image.command}"
    data_dir = world.environment(0)["WEIR_DATA_DIR"]
    if image.volumes != [data_dir]:
        yield f"WEIR_DATA_DIR is {data_dir}, the image's volumes are {image.volumes}"
    for key, value in image.environment.items():
        if world.environment(0).get(key) != value:
            yield f"{key} is {world.environment(0).get(key)}, in the image it is {value}"
    if not container["image"].endswith(f":{image.version}"):
        yield f"the image is {container['image']}, and the workspace's version is {image.version}"
