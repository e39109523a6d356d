"""Negative controls: what is broken on purpose, and the rule that must notice.

Each is (what was broken, the rule's name, how). The three-node overlay is broken in a copy of its own each time.
"""


def put(node, key, value):
    """Changes what is there."""
    assert node[key] != value, f"{key} is {value} already"
    node[key] = value


def new(node, key, value):
    """Adds what is not there."""
    assert key not in node, f"{key} is there already"
    node[key] = value


def drop(world, kind, name):
    world.objects.remove(world.named(kind, name))


def config(world):
    return world.all("ConfigMap")[0]["data"]


def service(world):
    return world.named("Service", "weir")["spec"]


def variable(world, name):
    return next(entry for entry in world.container["env"] if entry["name"] == name)


def encrypt_under_short_names(world):
    new(config(world), "WEIR_TLS_CERT", "/var/lib/weir/tls.crt")
    put(variable(world, "WEIR_ADMIN_ADVERTISE"), "value", "$(POD_NAME).weir-peers:4439")


def anti_affinity_labels(world):
    terms = world.pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    return terms[0]["labelSelector"]["matchLabels"]


def policy(world):
    return world.all("NetworkPolicy")[0]["spec"]


APP = "app.kubernetes.io/name"

MANIFESTS = [
    (
        "a service elsewhere",
        "everything_is_in_one_namespace",
        lambda w: put(w.all("Service")[0]["metadata"], "namespace", "default"),
    ),
    (
        "a Namespace in it",
        "everything_is_in_one_namespace",
        lambda w: w.objects.append({"kind": "Namespace", "metadata": {"name": "weir"}}),
    ),
    (
        "discovery of ready pods only",
        "empty_nodes_find_all_pods",
        lambda w: put(config(w), "WEIR_DISCOVER", "weir:4436"),
    ),
    (
        "open without being asked",
        "authentication_is_on_unless_the_user_turns_it_off",
        lambda w: put(config(w), "WEIR_AUTH", "off"),
    ),
    (
        "a token that is not mounted",
        "authentication_is_on_unless_the_user_turns_it_off",
        lambda w: w.pod.pop("volumes"),
    ),
    ("anti-affinity to others", "nodes_are_apart", lambda w: put(anti_affinity_labels(w), APP, "wier")),
    (
        "the admin port offered to clients",
        "clients_have_a_service",
        lambda w: service(w)["ports"].append({"name": "admin", "port": 4439, "targetPort": "admin"}),
    ),
    (
        "clients sent to nodes that recover",
        "clients_have_a_service",
        lambda w: new(service(w), "publishNotReadyAddresses", True),
    ),
    (
        "a NetworkPolicy for other pods",
        "only_nodes_reach_the_inner_ports",
        lambda w: put(policy(w)["podSelector"]["matchLabels"], APP, "wier"),
    ),
    ("no NetworkPolicy", "only_nodes_reach_the_inner_ports", lambda w: drop(w, "NetworkPolicy", "weir")),
    (
        "everybody reaches the admin port",
        "only_nodes_reach_the_inner_ports",
        lambda w: policy(w)["ingress"][0]["ports"].append({"port": "admin"}),
    ),
    (
        "other pods reach the peers' port",
        "only_nodes_reach_the_inner_ports",
        lambda w: put(policy(w)["ingress"][1]["from"][0], "podSelector", {}),
    ),
    (
        "liveness asks for readiness",
        "probes_mean_what_they_say",
        lambda w: put(w.container["livenessProbe"]["httpGet"], "path", "/readyz"),
    ),
    (
        "start asks for readiness",
        "probes_mean_what_they_say",
        lambda w: put(w.container["startupProbe"]["httpGet"], "path", "/readyz"),
    ),
    (
        "a probe of a port that is not there",
        "probes_mean_what_they_say",
        lambda w: put(w.container["readinessProbe"]["httpGet"], "port", "health"),
    ),
    (
        "an address that the certificate does not have",
        "certificates_have_the_advertised_names",
        encrypt_under_short_names,
    ),
    (
        "a CA from the certificate's own secret",
        "trust_does_not_depend_on_a_certificates_secret",
        lambda w: config(w).update(WEIR_PEER_TLS_CERT="/var/lib/weir/tls.crt", WEIR_PEER_TLS_CA="/var/lib/weir/ca.crt"),
    ),
    ("no readiness", "probes_mean_what_they_say", lambda w: w.container.pop("readinessProbe")),
    (
        "an impatient start",
        "probes_mean_what_they_say",
        lambda w: put(w.container["startupProbe"], "failureThreshold", 10),
    ),
    (
        "killed while it drains",
        "the_end_is_graceful_and_bounded",
        lambda w: put(w.pod, "terminationGracePeriodSeconds", 30),
    ),
    (
        "an end without bound",
        "the_end_is_graceful_and_bounded",
        lambda w: put(w.pod, "terminationGracePeriodSeconds", 86400),
    ),
    (
        "a preStop that needs a shell",
        "the_end_is_graceful_and_bounded",
        lambda w: put(w.container["lifecycle"], "preStop", {"exec": {"command": ["sleep", "5"]}}),
    ),
    ("nodes on one machine", "nodes_are_apart", lambda w: w.pod.pop("affinity")),
    ("nodes in one zone", "nodes_are_apart", lambda w: w.pod.pop("topologySpreadConstraints")),
    (
        "root allowed",
        "the_pod_has_no_more_rights_than_it_needs",
        lambda w: put(w.pod["securityContext"], "runAsNonRoot", False),
    ),
    (
        "root in the container",
        "the_pod_has_no_more_rights_than_it_needs",
        lambda w: new(w.container["securityContext"], "runAsUser", 0),
    ),
    (
        "a root file system that can be written to",
        "the_pod_has_no_more_rights_than_it_needs",
        lambda w: w.container["securityContext"].pop("readOnlyRootFilesystem"),
    ),
    (
        "capabilities kept",
        "the_pod_has_no_more_rights_than_it_needs",
        lambda w: w.container["securityContext"].pop("capabilities"),
    ),
    (
        "no seccomp",
        "the_pod_has_no_more_rights_than_it_needs",
        lambda w: w.pod["securityContext"].pop("seccompProfile"),
    ),
    ("no service account", "the_pod_has_no_more_rights_than_it_needs", lambda w: drop(w, "ServiceAccount", "weir")),
    (
        "a limit on CPU",
        "memory_is_bounded_and_cpu_is_not",
        lambda w: new(w.container["resources"]["limits"], "cpu", "1"),
    ),
    (
        "a memory limit that is just the sum",
        "the_memory_limit_holds_what_the_settings_allow",
        lambda w: put(w.container["resources"]["limits"], "memory", "640Mi"),
    ),
    (
        "another user than the image's",
        "the_image_is_the_one_that_is_built",
        lambda w: put(w.pod["securityContext"], "runAsUser", 1000),
    ),
    (
        "another port than the image's",
        "the_image_is_the_one_that_is_built",
        lambda w: put(w.container["ports"][0], "containerPort", 8080),
    ),
    ("another command", "the_image_is_the_one_that_is_built", lambda w: put(w.container, "args", ["dev"])),
    (
        "an image without a version",
        "the_image_is_the_one_that_is_built",
        lambda w: put(w.container, "image", "weir:latest"),
    ),
]

# What the schemas must refuse: (what was broken, how).
SCHEMA = [
    ("a field with a typing error", lambda w: new(w.pod, "terminationGracePeriodSecond", 60)),
    ("a field at the wrong place", lambda w: new(w.container, "seccompProfile", {"type": "RuntimeDefault"})),
    ("text for a number", lambda w: put(w.workload["spec"], "replicas", "three")),
    ("a field that is required", lambda w: w.workload["spec"].pop("selector")),
]

# Of the Dockerfile: (what was broken, a part of the text, what it becomes, a word of the complaint).
DOCKERFILE = [
    ("root", "USER 65532:65532", "USER root", "USER"),
    ("a user by name", "USER 65532:65532", "USER nonroot", "USER"),
    ("an image with a shell", "gcr.io/distroless/cc-debian13:nonroot", "debian:13", "distroless"),
    ("another C library", "cc-debian13", "cc-debian12", "two Debian releases"),
    ("an image without a C library", "distroless/cc-", "distroless/static-", "distroless"),
    ("a shell as process 1", 'ENTRYPOINT ["/usr/local/bin/weir"]', "ENTRYPOINT /usr/local/bin/weir", "ENTRYPOINT"),
    ("a program that is elsewhere", 'ENTRYPOINT ["/usr/local/bin/weir"]', 'ENTRYPOINT ["/weir"]', "ENTRYPOINT"),
    ("a volume that root owns", "--chown=65532:65532 ", "", "does not belong"),
    ("data beside the volume", "WEIR_DATA_DIR=/var/lib/weir", "WEIR_DATA_DIR=/data", "WEIR_DATA_DIR"),
    ("an open image", "ENV WEIR_DATA_DIR", "ENV WEIR_AUTH=off WEIR_DATA_DIR", "WEIR_AUTH"),
    ("a build without the lock file", "--locked ", "", "--locked"),
    ("an old compiler", "rust:1.95-", "rust:1.80-", "needs 1."),
    ("a command in the last stage", 'CMD ["serve"]', 'RUN true\nCMD ["serve"]', "no shell"),
]

# Of what the build may see: (a line that is left out, a word of the complaint).
CONTEXT = [
    ("!tests/properties\n", "cannot read the workspace"),
    ("!Cargo.lock\n", "Cargo.lock"),
    ("!src\n", "cannot read"),
]
