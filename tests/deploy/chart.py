"""The releases to which main.py applies the rules, and the checks that only a chart needs."""

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import yaml

import helm
from helm import BACKED_UP, MONITORED, OPEN, SECURE
from rules import is_subset
from world import World, secret_of, variables

PASSED_TO_THE_POD = {
    "imagePullSecrets": [{"name": "registry"}],
    "nodeSelector": {"ssd": "true"},
    "tolerations": [{"key": "storage", "operator": "Exists"}],
    "priorityClassName": "system-cluster-critical",
}
ISSUER = 'a "b" $(POD_NAME) $$ {{ c }}: d, é\\'
CUSTOM = {
    **SECURE,
    **PASSED_TO_THE_POD,
    **BACKED_UP,
    "serviceAccount": {"annotations": {"eks.amazonaws.com/role-arn": "arn:aws:iam::1:role/weir"}},
    "image": {"repository": "registry.example:5000/weir"},
    "replicas": 5,
    "storage": {"size": "1024Gi", "className": "fast", "journal": {"size": "8Gi"}},
    "drainSeconds": 90,
    "spread": {"zones": "required"},
    "tls": {"enabled": True, "peers": "accept", "peerSecretName": "123", "dnsNames": ["*.example.org"]},
    "service": {"type": "LoadBalancer", "annotations": {"internal": "true"}},
    "serviceMonitor": SECURE["serviceMonitor"] | {"labels": {"release": "prometheus"}},
    "prometheusRule": {"enabled": True},
    "grafanaDashboard": {"enabled": True},
    "podLabels": {"team": "1"},
    "podAnnotations": {"note": "two\nlines"},
    "config": {
        "keep_log_bytes": 21_600_000_000,
        "max_read_bytes": 0,
        "compat": False,
        "tier_url": "s3://acme/tier",
        "restore_from": "s3://acme/backups",
        "log_format": None,
        "cors_allow_origin": [],
        "auth_anonymous": ["read:a", "read:b"],
        "auth_jwt_issuer": ISSUER,
        "auth_jwt_secret_file": "/etc/jwt/secret",
    },
    "extraEnv": [
        {"name": "RUST_BACKTRACE", "value": "1"},
        {"name": "AWS_ROLE_SESSION_NAME", "value": "$(POD_NAME)"},
        {"name": "WEIR_TOKEN_FILE", "value": "/etc/jwt/other"},
        {"name": "MEMORY", "valueFrom": {"resourceFieldRef": {"containerName": "weir", "resource": "limits.memory"}}},
    ],
    "extraVolumes": [{"name": "jwt", "secret": {"secretName": "jwt"}}],
    "extraVolumeMounts": [{"name": "jwt", "mountPath": "/etc/jwt"}],
}
CUSTOM_VARIABLES = {
    "WEIR_KEEP_LOG_BYTES": "21600000000",
    "WEIR_MAX_READ_BYTES": "0",
    "WEIR_COMPAT": "false",
    "WEIR_LOG_FORMAT": None,
    "WEIR_AUTH_ANONYMOUS": "read:a,read:b",
    "WEIR_AUTH_JWT_ISSUER": ISSUER,
    "WEIR_DRAIN_TIMEOUT": "90s",
    "WEIR_RESTORE_FROM": "s3://acme/backups",
    "AWS_REGION": "eu-west-1",
    "RUST_BACKTRACE": "1",
}
# Switches off what the rules demand.
RELAXED = {
    "ipv6": True,
    "spread": {"machines": "preferred"},
    "networkPolicy": {"enabled": False},
    "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None},
    "tls": {"enabled": True, "secretName": "public", "peers": "require", "peerSecretName": "private"},
    "serviceMonitor": {"enabled": True, "tlsConfig": {"serverName": "streams.example.org"}},
}
LONGEST_RELEASE = "r" * 47

# Values, and a part of the message that must refuse them.
BAD_VALUES = [
    ({"replicaCount": 3}, "replicaCount"),
    ({"replicas": 2}, "must not be 2"),
    ({"image": {}}, "image.repository is required"),
    ({"image": {"repository": "weir:1"}}, "move that to image.tag"),
    ({"storage": {"size": "50GB"}}, "size"),
    ({"storage": {"journal": {"size": "4G"}}}, "at least 4Gi"),
    ({"storage": {"journal": {"className": "fast"}}}, "without storage.journal.size"),
    ({"tls": {"enabled": "false"}}, "boolean"),
    ({"tls": {"secretName": "a"}}, "without tls.enabled"),
    ({"tls": {"enabled": True, "secretName": "a", "dnsNames": ["b"]}}, "tls.dnsNames has no effect"),
    ({"tls": {"peers": "require"}}, "without tls.enabled"),
    ({"tls": {"enabled": True, "peerSecretName": "a"}}, "without tls.peers"),
    (OPEN | {"tls": {"enabled": True}}, "tls.enabled needs tls.peers"),
    ({"auth": {}}, "would change on every run"),
    ({"auth": {}, "service": {"type": "LoadBalancer"}}, "would change on every run"),
    ({"auth": {"enabled": False}}, "remove auth.enabled"),
    ({"auth": {"enabled": True, "secretName": "a"}}, "remove auth.enabled"),
    # What YAML makes of `off` without quotes.
    ({"auth": {}, "config": {"auth": False}}, "in quotes"),
    ({"config": {"auth": "auto"}}, "config.auth can only be"),
    ({"config": {"auth": "off"}}, "auth.secretName has no effect"),
    (OPEN | {"config": {"auth": "off", "auth_jwt_audience": "a"}}, "auth_jwt_audience has no effect"),
    ({"config": {"auth_token_file": "/a"}}, "use auth.secretName"),
    ({"extraEnv": [{"name": "WEIR_AUTH", "value": "off"}]}, "already sets WEIR_AUTH"),
    ({"config": {"maxBodyBytes": 1}}, "such as max_body_bytes"),
    ({"config": {"tls_cert": "/a"}}, "use the values under tls"),
    ({"config": {"data_dir": "/tmp"}}, "already sets WEIR_DATA_DIR"),
    ({"podLabels": {"app.kubernetes.io/name": "a"}}, "selects the pods"),
    ({"backup": {"url": "/backups"}}, "url"),
    ({"backup": {"url": "s3://a/b", "keep": 0}}, "keep"),
    ({"backup": {"url": "s3://a/b", "activeDeadlineSeconds": 0}}, "activeDeadlineSeconds"),
    ({"backup": {"url": "s3://a/b", "every": "0s"}}, "every"),
    ({"backup": {"url": "s3://a/b/"}, "config": {"tier_url": "s3://a/b"}}, "must differ"),
    ({"objectStorage": {"env": {"region": "a"}}}, "region"),
    ({"serviceMonitor": {"enabled": True}}, "networkPolicy.adminFrom"),
    (MONITORED | {"tls": {"enabled": True, "secretName": "a"}}, "tlsConfig is required"),
]


def worlds(chart, image):
    return {
        "chart-cluster": helm.render(chart, {}, image),
        "chart-points": helm.render(chart, {"backup": {"url": "s3://a/b", "every": "1m"}}, image),
        "chart-tls": helm.render(chart, SECURE, image),
        "chart-https": helm.render(chart, {"tls": {"enabled": True}}, image),
        "chart-open": helm.render(chart, OPEN | MONITORED | BACKED_UP | {"service": {"type": "NodePort"}}, image),
        "chart-single": helm.render(chart, MONITORED | {"replicas": 1}, image, release="true", namespace="123"),
        "chart-custom": helm.render(chart, CUSTOM, image, release=LONGEST_RELEASE),
    }


def broken(chart, worlds):
    """A sentence for each thing that is wrong."""
    helm.run(["lint", "--strict", "--kube-version", "1.30.0", chart], helm.with_required(SECURE))
    for overlay in ("cluster", "tls"):
        yield from differences(
            f"overlay {overlay}", essentials(worlds[f"chart-{overlay}"]), essentials(worlds[overlay])
        )
    yield from differences("overlay dev", worlds["dev"].environment(0)["WEIR_NODES"], "weir-0.weir-peers:4436")
    yield from ignored_values(worlds["chart-custom"], helm.render(chart, RELAXED))
    yield from broken_backups(worlds["chart-custom"], worlds["chart-cluster"])
    yield from broken_points(worlds["chart-points"])
    yield from unsafe_upgrades(chart, worlds["chart-cluster"])
    yield from misplaced_tokens(worlds)
    yield from needless_certificates(
        worlds["chart-https"], helm.render(chart, {"tls": {"enabled": True, "secretName": "a"}})
    )
    yield from wrong_notes(chart)
    yield from accepted_mistakes(chart)


def differences(where, actual, expected):
    if isinstance(actual, dict) and isinstance(expected, dict):
        for key in actual | expected:
            yield from differences(f"{where}: {key}", actual.get(key), expected.get(key))
    elif actual != expected:
        yield f"{where}: {actual!r} instead of {expected!r}"


def essentials(world):
    """What a release and an overlay must agree on: all but the release's label, and where variables are written."""

    def normalize(node):
        if isinstance(node, list) and all(isinstance(item, dict) for item in node):
            node = {item.get("name", index): item for index, item in enumerate(node)}
        if not isinstance(node, dict):
            return node
        ignored = ("app.kubernetes.io/instance", "env", "envFrom")
        return {key: normalize(value) for key, value in node.items() if key not in ignored}

    specs = {kind: normalize(world.all(kind)[0]["spec"]) for kind in ("StatefulSet", "PodDisruptionBudget")}
    for service in world.all("Service"):
        # The chart's headless Service also has the admin port, for the ServiceMonitor.
        spec = {"type": "ClusterIP"} | service["spec"] | {"ports": service["spec"]["ports"][:1]}
        specs[f"Service {service['metadata']['name']}"] = normalize(spec)
    return specs | {key: value for key, value in world.environment(1).items() if key.startswith("WEIR_")}


def ignored_values(custom, relaxed):
    claim, journal = (template["spec"] for template in custom.workload["spec"]["volumeClaimTemplates"])
    mounts = {mount["name"]: mount["mountPath"] for mount in custom.pod["containers"][0]["volumeMounts"]}
    service, monitor = custom.named("Service", custom.name), custom.all("ServiceMonitor")[0]
    selector = monitor["spec"]["selector"]["matchLabels"]
    scraped = [item["metadata"] for item in custom.all("Service") if is_subset(selector, item["metadata"]["labels"])]
    endpoint = relaxed.all("ServiceMonitor")[0]["spec"]["endpoints"][0]
    for what, actual, expected in [
        ("config", {key: custom.environment(0).get(key) for key in CUSTOM_VARIABLES}, CUSTOM_VARIABLES),
        ("pod", {key: custom.pod.get(key) for key in PASSED_TO_THE_POD}, PASSED_TO_THE_POD),
        ("podLabels", custom.labels["team"], "1"),
        ("podAnnotations", custom.template["metadata"]["annotations"], CUSTOM["podAnnotations"]),
        ("storage", (claim["storageClassName"], claim["resources"]["requests"]["storage"]), ("fast", "1024Gi")),
        ("journal", (journal["storageClassName"], journal["resources"]["requests"]["storage"]), ("fast", "8Gi")),
        ("journal's mount", mounts["journal"], mounts["data"] + "/journal"),
        ("spread.zones", custom.pod["topologySpreadConstraints"][0]["whenUnsatisfiable"], "DoNotSchedule"),
        ("service.type", service["spec"]["type"], "LoadBalancer"),
        ("tls.dnsNames", custom.certified[-1], "*.example.org"),
        ("adminFrom", custom.all("NetworkPolicy")[0]["spec"]["ingress"][-1]["from"], helm.PROMETHEUS),
        ("scraped services", [item["name"] for item in scraped], [f"{custom.name}-peers"]),
        ("serviceMonitor.labels", monitor["metadata"]["labels"]["release"], "prometheus"),
        ("serviceMonitor.tlsConfig", endpoint["tlsConfig"], RELAXED["serviceMonitor"]["tlsConfig"]),
        ("ipv6", relaxed.environment(0)["WEIR_PEER_LISTEN"], "[::]:4436"),
        ("podSecurityContext", relaxed.pod["securityContext"].get("runAsUser"), None),
        ("own secrets", [item["secret"]["secretName"] for item in relaxed.pod["volumes"][:2]], ["public", "private"]),
        ("switched off", relaxed.all("Certificate") + relaxed.all("Issuer") + relaxed.all("NetworkPolicy"), []),
    ]:
        yield from differences(what, actual, expected)


def broken_backups(custom, plain):
    (job,), pod = custom.all("CronJob"), custom.backup
    (container,), labels = pod["spec"]["containers"], pod["metadata"]["labels"]
    environment = variables(container, {"name": "backup", "namespace": custom.namespace, "labels": labels})
    keys, ingress = [{"secretRef": {"name": "bucket-keys"}}], custom.all("NetworkPolicy")[0]["spec"]["ingress"]
    admitted = {"ports": [{"port": "admin"}], "from": [{"podSelector": {"matchLabels": labels}}]}
    annotations = custom.all("ServiceAccount")[0]["metadata"]["annotations"]
    memory = {"resource": "limits.memory"}
    service = custom.named("Service", environment["WEIR_ADMIN_URL"].split("//")[1].split(".")[0])["spec"]
    for what, actual, expected in [
        ("asks pods that are not ready", service.get("publishNotReadyAddresses", False), False),
        ("jobs without backup.url", plain.all("CronJob"), []),
        ("the job's name fits", len(job["metadata"]["name"]) <= 52, True),
        ("arguments", container["args"], ["cluster", "backup", "s3://acme/backups", "--keep", "3"]),
        ("deadline", job["spec"]["jobTemplate"]["spec"].get("activeDeadlineSeconds"), 23 * 3600),
        ("memory for two parts of 512 MiB", container["resources"]["limits"]["memory"], "1536Mi"),
        ("keys", (container["envFrom"], custom.container["envFrom"]), (keys, keys)),
        ("region", environment["AWS_REGION"], "eu-west-1"),
        ("extraEnv", environment.get("RUST_BACKTRACE"), "1"),
        ("extraEnv with the pod's name", environment.get("AWS_ROLE_SESSION_NAME"), "backup"),
        ("extraEnv with a container", container["env"][-1]["valueFrom"], {"resourceFieldRef": memory}),
        ("extraEnv for nodes", environment["WEIR_TOKEN_FILE"], "/etc/weir/logins/token"),
        ("pod", {key: pod["spec"].get(key) for key in PASSED_TO_THE_POD}, PASSED_TO_THE_POD),
        ("workload identity", annotations, CUSTOM["serviceAccount"]["annotations"]),
        ("service account", pod["spec"]["serviceAccountName"], custom.pod["serviceAccountName"]),
        ("admitted", admitted in ingress, True),
        ("taken for a node", is_subset(custom.workload["spec"]["selector"]["matchLabels"], labels), False),
    ]:
        yield from differences(f"backup: {what}", actual, expected)


def broken_points(world):
    (deployment,), pod = world.all("Deployment"), world.backup
    args = ["cluster", "backup", "s3://a/b", "--keep", "7", "--every", "1m", "--full-every", "1d"]
    for what, actual, expected in [
        ("schedules", world.all("CronJob"), []),
        ("jobs", deployment["spec"]["replicas"], 1),
        ("args", pod["spec"]["containers"][0]["args"], args),
        ("restarts", pod["spec"]["restartPolicy"], "Always"),
        ("selected", is_subset(deployment["spec"]["selector"]["matchLabels"], pod["metadata"]["labels"]), True),
    ]:
        yield from differences(f"points: {what}", actual, expected)


def misplaced_tokens(worlds: dict[str, World]) -> Iterator[str]:
    def scrapes_with(name: str) -> str | None:
        (endpoint,) = worlds[name].all("ServiceMonitor")[0]["spec"]["endpoints"]
        return endpoint.get("authorization", {}).get("credentials", {}).get("name")

    def backs_up_with(name: str) -> str | None:
        return secret_of(worlds[name].backup["spec"], "/etc/weir/logins/token")

    for what, actual, expected in [
        ("scrapes", scrapes_with("chart-single"), "weir-logins"),
        ("scrapes with tokenSecretName", scrapes_with("chart-tls"), "weir-metrics"),
        ("scrapes without authentication", scrapes_with("chart-open"), None),
        ("backups", backs_up_with("chart-points"), "weir-logins"),
        ("backups without authentication", backs_up_with("chart-open"), None),
    ]:
        yield from differences(f"the token of {what}", actual, expected)


def needless_certificates(issued: World, own: World) -> Iterator[str]:
    """The operator's token protects the peer port. Commands refuse a WEIR_CA without a certificate."""
    (trust,) = (volume["projected"]["sources"] for volume in issued.pod["volumes"] if volume["name"] == "trust")
    for what, actual, expected in [
        ("issued", [item["metadata"]["name"] for item in issued.all("Certificate")], ["weir-ca", "weir"]),
        ("settings for peers", [key for key in issued.environment(0) if "PEER_TLS" in key], []),
        ("the CA for commands", trust[0]["secret"]["name"], "weir-tls"),
        ("issued besides the user's", own.all("Certificate") + own.all("Issuer"), []),
        ("the CA of the user's", own.environment(0).get("WEIR_CA"), None),
    ]:
        yield from differences(f"certificates: {what}", actual, expected)


def copy_as(chart, target, **fields):
    """A copy of the chart with other fields in Chart.yaml."""
    shutil.copytree(chart, target)
    (target / "Chart.yaml").write_text(yaml.safe_dump(yaml.safe_load((chart / "Chart.yaml").read_text()) | fields))
    return target


def unsafe_upgrades(chart, installed):
    """A new chart version, more replicas, or a move into a parent chart must change no pod and no immutable field."""
    with tempfile.TemporaryDirectory() as directory:
        parent = Path(directory)
        (parent / "Chart.yaml").write_text("apiVersion: v2\nname: parent\nversion: 1.0.0\n")
        copy_as(chart, parent / "charts/weir", version="9.0.0+build")
        upgraded = helm.render(
            parent, {"global": {"a": 1}, "weir": helm.with_required({"enabled": True, "replicas": 5})}
        )
    yield from differences("upgrade", upgraded.workload["spec"], installed.workload["spec"] | {"replicas": 5})
    released = {"app.kubernetes.io/name": "weir", "app.kubernetes.io/instance": "weir"}
    yield from differences("immutable selector", installed.workload["spec"]["selector"], {"matchLabels": released})


def wrong_notes(chart):
    """`helm template` prints no notes, so a copy of the chart includes them in a manifest."""
    with tempfile.TemporaryDirectory() as directory:
        copy = copy_as(chart, Path(directory) / "weir")
        (copy / "templates/notes.yaml").write_text('notes: {{ include "weir/templates/NOTES.txt" . | toJson }}')
        for version, warns in [("1.34.9", False), ("1.35.0", True), ("1.35.3-gke.1", True), ("1.35.4-gke.1", False)]:
            output = helm.run(["template", copy, "--kube-version", version], helm.with_required({}))
            yield from differences(f"the warning on {version}", "does not replace a broken pod" in output, warns)
        for values, text in [
            ({}, "get secret weir-logins"),
            (OPEN, "everyone who reaches the Service"),
            (MONITORED, "Prometheus has that token too"),
            ({"config": {"restore_from": "s3://a/b"}}, "cluster promote"),
        ]:
            if text not in helm.run(["template", copy], helm.with_required(values)):
                yield f"the notes for {values} lack '{text}'"


def accepted_mistakes(chart):
    cases = [("weir", values, message) for values, message in BAD_VALUES]
    cases += [(release, {}, "another release name") for release in (f"{LONGEST_RELEASE}r", "a.b")]
    for release, values, message in cases:
        try:
            helm.render(chart, values, release=release)
            yield f"release {release} with {values} was accepted"
        except helm.Refused as error:
            if message not in str(error):
                yield f"{values} was refused without '{message}': {error}"
