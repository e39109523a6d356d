"""Packages a binary, then unpacks and runs the result: main.py WEIR. Prints what it skips."""

import re
import runpy
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

import developer
import service
from commands import ROOT, run

BUILD = ROOT / "deploy/package/build"


def check_prefix(prefix, zsh):
    assert ".symtab" not in run("readelf", "--sections", prefix / "bin/weir"), "the binary is not stripped"
    for name, text in [
        ("man/man1/weir.1*", ".TH"),
        ("man/man1/weir-serve.1*", r"data\-dir"),
        ("bash-completion/completions/weir", "--data-dir"),
        (f"zsh/{zsh}/_weir", "#compdef weir"),
        ("fish/vendor_completions.d/weir.fish", "complete -c weir"),
        ("doc/weir/THIRD-PARTY*", "Tokio Contributors"),
    ]:
        [file] = (prefix / "share").glob(name)
        assert text in run("zcat", "--force", file), file


def check_service(prefix, unit, config, data):
    """The unit's command serves a stream with the packaged configuration, and shuts down on SIGTERM."""
    settings = dict(re.findall(r"^(\w+)=(.*)$", unit.read_text(), re.MULTILINE))
    assert tomllib.loads(config.read_text())["data_dir"] == f"/var/lib/{settings['StateDirectory']}"
    program, *arguments = settings["ExecStart"].split()
    arguments[arguments.index("/etc/weir/weir.toml")] = config
    assert (settings["Type"], settings["Restart"]) == ("notify", "always")
    service.check_start_report([prefix / "bin" / program, *arguments], data)


def check_cluster_needs_token(weir: Path, config: Path) -> None:
    """The configuration's example of a cluster has the token, and a node that lacks it says so."""
    text, count = re.subn(r"^auth_token_file = .*", "", config.read_text(), flags=re.MULTILINE)
    assert count == 1, text
    config.write_text(text)
    assert "auth_token_file" in run(weir, "serve", "--config", config, "--data-dir", config.parent / "unused", code=2)


def check_archive(out, work):
    [archive] = out.glob("*.tar.gz")
    run("tar", "-C", work, "-xf", archive)
    prefix = work / archive.name.removesuffix(".tar.gz")
    check_prefix(prefix, "site-functions")
    documents = prefix / "share/doc/weir"
    check_service(prefix, documents / "weir.service", documents / "weir.toml", work / "data")
    cluster = work / "cluster.toml"
    cluster.write_text(re.sub(r"^#(?=\w)", "", (documents / "weir.toml").read_text(), flags=re.MULTILINE))
    assert "node-3.example" in run(prefix / "bin/weir", "config", "--config", cluster)
    check_cluster_needs_token(prefix / "bin/weir", cluster)
    service.check(prefix / "bin/weir", work)


def check_deb(out, root):
    [deb] = out.glob("*.deb")
    run("dpkg-deb", "--raw-extract", deb, root)
    check_prefix(root / "usr", "vendor-completions")
    assert "libc6" in run("dpkg-deb", "--field", deb, "Depends")
    assert (root / "DEBIAN/conffiles").read_text() == "/etc/weir/weir.toml\n"
    postinst = (root / "DEBIAN/postinst").read_text()
    assert "systemd-sysusers" in postinst
    assert "deb-systemd-invoke" not in postinst, "installing starts or restarts the service"
    assert "deb-systemd-invoke stop" in (root / "DEBIAN/prerm").read_text()
    [unit] = root.glob("**/systemd/system/weir.service")
    check_service(root / "usr", unit, root / "etc/weir/weir.toml", root / "data")


def check_build_settings(weir):
    """Builds outside the checkout get the allocator's options and the release profile."""
    sources = run(weir, "--version", _RJEM_MALLOC_CONF="confirm_conf:true")
    options = (ROOT / "src/cli/malloc_conf.c").read_text().split('"')[1]
    assert f'variable malloc_conf): "{options}"' in sources, sources
    workspace, crate = (
        tomllib.loads((ROOT / name).read_text()) for name in ("Cargo.toml", "src/cli/.cargo/config.toml")
    )
    assert crate["profile"]["release"] == workspace["profile"]["release"]


def check_tags():
    """Also those of other platforms than this one."""
    archives = runpy.run_path(str(ROOT / "deploy/package/archives.py"))
    for system, machine, headers, cpu, tag in [
        ("linux", "aarch64", "GLIBC_2.9 GLIBC_2.34 GLIBC_2.2.5 GCC_4.2.0", "arm64", "manylinux_2_34_aarch64"),
        ("linux", "x86_64", "No version information", "x64", "linux_x86_64"),
        ("macos", "arm64", "platform 1\n minos 11.0\n sdk 15.2", "arm64", "macosx_11_0_arm64"),
        ("macos", "arm64", "minos 13.3", "arm64", "macosx_14_0_arm64"),
        ("macos", "x86_64", "cmd LC_VERSION_MIN_MACOSX\n cmdsize 16\n version 10.12", "x64", "macosx_10_12_x86_64"),
    ]:
        platform = archives[f"{system}_platform"](machine, headers)
        assert (platform.cpu, platform.wheel_tag) == (cpu, tag)
    assert archives["python_version"]("1.0.0-rc.1") == "1.0.0rc1"


def check_bad_arguments(out):
    for arguments, message in [
        (["--binary"], "needs a path"),
        (["--deb"], "unknown argument"),
        (["--no-deb", "--binary", out / "missing"], "is not weir"),
        (["--no-deb", "--binary", sys.executable], "is not weir"),
    ]:
        assert message in run(BUILD, "--out", out, *arguments, code=2), arguments
        assert not out.exists(), arguments


def check_unreadable_history(out):
    """The current time in place of the commit's would make every build differ."""
    if not (ROOT / ".git").exists():
        print("unreadable history: SKIPPED: needs a Git checkout")
        return
    arguments = ["--out", out, "--no-deb", "--binary", sys.executable]
    output = run(BUILD, *arguments, code=2, GIT_DIR=str(out / "missing"), SOURCE_DATE_EPOCH="", LC_ALL="C")
    assert "not a git repository" in output, output
    assert "set SOURCE_DATE_EPOCH" in output, output


def main(weir, work):
    out = work / "the packages"
    check_bad_arguments(out)
    check_unreadable_history(out)
    with_deb = all(map(shutil.which, ["dpkg-buildpackage", "dh"]))
    run(BUILD, "--binary", weir, "--out", out, "--no-compression", *([] if with_deb else ["--no-deb"]))
    assert run("sha256sum", "--check", "SHA256SUMS", cwd=out, LC_ALL="C").count(": OK") == 3 + with_deb
    check_archive(out, work)
    developer.check(out, work)
    check_tags()
    if with_deb:
        check_deb(out, work / "root")
    else:
        print("Debian package: SKIPPED: needs dpkg and debhelper")
    check_build_settings(weir)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        main(sys.argv[1], Path(directory))
