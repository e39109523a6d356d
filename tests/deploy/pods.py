"""Runs a pod in the sandbox. A Secret is a directory there, and `weir cert` stands in for cert-manager."""

import http.client
import secrets
import shutil
import ssl

from sandbox import Container, run
from world import variables


def secret(sandbox, name):
    return sandbox.directory(f"secrets/{name}")


def create_token(sandbox, name):
    token = secrets.token_hex(32)
    (secret(sandbox, name) / "token").write_text(f"{token}\n")
    return token


def issue_certificates(sandbox, world):
    """Fills the Secrets of the release's Certificates, and returns a client's TLS context."""
    ca = sandbox.directory("ca")
    run(sandbox.weir, "cert", "ca", "--dir", ca)
    for certificate in world.all("Certificate"):
        spec = certificate["spec"]
        assert world.named("Issuer", spec["issuerRef"]["name"]), f"no issuer for {spec}"
        if names := spec.get("dnsNames"):
            run(sandbox.weir, "cert", "node", "--dir", ca, "--peer-name", names[0], *names)
            for source, key in ((f"{names[0]}.crt", "tls.crt"), (f"{names[0]}.key", "tls.key"), ("ca.crt", "ca.crt")):
                shutil.copy(ca / source, secret(sandbox, spec["secretName"]) / key)
    return ssl.create_default_context(cafile=ca / "ca.crt")


def start(sandbox, pod, claims):
    """`claims` maps the names of claimed volumes to directories."""
    metadata, spec = pod["metadata"], pod["spec"]
    volumes = dict(claims)
    for volume in spec.get("volumes", []):
        if items := volume.get("secret", {}).get("items"):
            target = volumes[volume["name"]] = sandbox.directory(f"projected/{metadata['name']}/{volume['name']}")
            for item in items:
                shutil.copy(secret(sandbox, volume["secret"]["secretName"]) / item["key"], target / item["path"])
        elif "secret" in volume:
            volumes[volume["name"]] = secret(sandbox, volume["secret"]["secretName"])
        elif "projected" in volume:
            target = volumes[volume["name"]] = sandbox.directory(f"projected/{metadata['name']}/{volume['name']}")
            for source in (source["secret"] for source in volume["projected"]["sources"] if "secret" in source):
                for item in source["items"]:
                    shutil.copy(secret(sandbox, source["name"]) / item["key"], target / item["path"])
    (container,) = spec["containers"]
    mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]}
    short = f"{metadata['name']}.{spec['subdomain']}"
    names = [f"{short}.{metadata['namespace']}.svc", short]
    return Container(sandbox, names, container["args"], variables(container, metadata), mounts)


def probe(node, container, name):
    """Whether the probe succeeds. Like the kubelet, it has no token and does not verify the certificate."""
    get, tls = container[name]["httpGet"], None
    if get.get("scheme") == "HTTPS":
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    port = next(port["containerPort"] for port in container["ports"] if port["name"] == get["port"])
    try:
        return request(f"{node.address}:{port}", "GET", get["path"], tls=tls)[0] == 200
    except OSError:
        return False


def request(address, method, path, body=None, *, tls=None, token=None, headers=None):
    """The status and the text of the response."""
    if tls:
        connection = http.client.HTTPSConnection(address, context=tls, timeout=60)
    else:
        connection = http.client.HTTPConnection(address, timeout=60)
    login = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        connection.request(method, path, body, login | (headers or {}))
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()
