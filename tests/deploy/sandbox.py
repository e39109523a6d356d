"""Runs containers' commands as processes, with unchanged arguments, variables, paths, ports and host names.

Each gets a network namespace on one bridge, and a read-only root with the program, the system's libraries and its volumes.
All of it lives in private namespaces and a tmpfs: it reaches nothing outside, and disappears with the script.
"""

import argparse
import itertools
import os
import shutil
import subprocess
import sys
from pathlib import Path

from weir_kit import Failure, Process

import dockerfile

GATEWAY = "10.44.0.1"
INSIDE = "DEPLOY_SANDBOX"


class Unavailable(Exception):
    """This user may not create namespaces."""


def run(*command, **options):
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=600, **options)
    if done.returncode:
        raise Failure(f"{' '.join(map(str, command))} ended with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def absolute(text):
    return Path(text).resolve()


def parser(description):
    result = argparse.ArgumentParser(description=description)
    result.add_argument("--root", type=absolute, required=True, help="the checkout")
    result.add_argument("--work", type=absolute, required=True, help="a directory for logs")
    result.add_argument("--weir", type=absolute, required=True, help="the program")
    return result


def enter():
    """Starts this script again in new namespaces, and returns only there."""
    if os.environ.get(INSIDE) and os.getpid() == 1:
        return
    user = ["--map-root-user"] if os.geteuid() else []
    unshare = ["unshare", *user, "--mount", "--net", "--pid", "--kill-child", "--mount-proc"]
    try:
        run(*unshare, "true")
    except (Failure, OSError) as error:
        raise Unavailable(f"needs root or user namespaces on Linux: {error}") from error
    environment = {INSIDE: "1", "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
    os.execvpe("unshare", [*unshare, sys.executable, "-B", "-u", *sys.argv], environment)


class Sandbox:
    """The network and the files that containers share."""

    def __init__(self, options):
        enter()
        self.weir = options.weir
        version = dockerfile.workspace(options.root)["workspace"]["package"]["version"]
        self.image = dockerfile.image((options.root / "deploy/Dockerfile").read_text(), version)
        self.logs, self.scratch = options.work / "compose" / "logs", options.work / "compose" / "scratch"
        shutil.rmtree(self.logs, ignore_errors=True)
        for directory in (self.logs, self.scratch):
            directory.mkdir(parents=True, exist_ok=True)
        print(f"deploy: logs are in {self.logs}")
        run("mount", "-t", "tmpfs", "scratch", self.scratch)
        # Keeps the user's Docker settings out of reach of the tools.
        os.environ["HOME"] = str(self.directory("home"))
        bridge = f"link set lo up\nlink add hub address 02:00:00:00:00:01 up type bridge\naddr add {GATEWAY}/24 dev hub"
        run("ip", "-batch", "-", input=bridge + "\n")
        self.numbers, self.addresses = itertools.count(2), {}
        (self.scratch / "hosts").touch()
        run("mount", "--bind", self.scratch / "hosts", "/etc/hosts")
        self.publish(["localhost"], "127.0.0.1")

    def directory(self, name):
        (self.scratch / name).mkdir(parents=True, exist_ok=True)
        return self.scratch / name

    def publish(self, names, address):
        self.addresses |= dict.fromkeys(names, address)
        # Overwritten in place, with lines of fixed length, because running nodes read it.
        with (self.scratch / "hosts").open("r+") as hosts:
            hosts.write("".join(f"{address:15} {name}\n" for name, address in self.addresses.items()))


class Container(Process):
    """A running container of the image, at a new address. `mounts` maps paths in it to directories."""

    def __init__(self, sandbox, names, arguments, environment, mounts):
        number = next(sandbox.numbers)
        self.host, self.address = names[0], f"10.44.0.{number}"
        self.entrypoint = sandbox.image.entrypoint
        super().__init__([*self.entrypoint, *(arguments or sandbox.image.command)], sandbox.logs / f"{self.host}.log")
        # A container inherits no variables.
        self.variables = sandbox.image.environment | environment

        network, root = sandbox.scratch / f"net-{number}", sandbox.directory(f"root-{number}")
        network.touch()
        link = f"link add eth0 up type veth peer name veth{number} netns 1\naddr add {self.address}/24 dev eth0\n"
        run("unshare", f"--net={network}", "ip", "-batch", "-", input=f"link set lo up\n{link}")
        run("ip", "link", "set", f"veth{number}", "master", "hub", "up")
        sandbox.publish(names, self.address)

        system = ("/lib", "/lib64", "/usr/lib", "/proc", "/dev/urandom", "/etc/hosts", "/etc/ssl/certs")
        mounts = {path: Path(path) for path in system if Path(path).exists()} | mounts
        run("mount", "-t", "tmpfs", "root", root)
        for path, source in (mounts | {self.entrypoint[0]: sandbox.weir}).items():
            target = root / path.lstrip("/")
            (target if source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            target.touch()
            run("mount", "--rbind", source, target)
        run("mount", "-o", "remount,bind,ro", root)
        self.wrapper = [shutil.which("nsenter"), f"--net={network}", shutil.which("chroot"), root]
        self.start()

    def execute(self, *command):
        """As `docker compose exec`."""
        return run(*self.wrapper, *command, env=self.variables)

    def weir(self, *arguments):
        return self.execute(*self.entrypoint, *map(str, arguments))
