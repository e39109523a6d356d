"""Checks the alert rules, their runbook and the dashboard, as files and as the chart installs them.

That the metrics exist is a test of the program's.
"""

import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

import helm
from alert_cases import CASES, Case

Object = dict[str, Any]

RUNBOOK = "src/docs/runbook.md"
# It looks like a metric's name, in which the chart inserts the job.
JOB = "weir_eu/2"
NAMESPACE = "streams"
BASE_URL = "https://git.example.org/weir/blob/main/"
INSTALLED = helm.MONITORED | {
    "serviceMonitor": {"enabled": True, "job": JOB},
    "prometheusRule": {"enabled": True, "labels": {"release": "prometheus"}, "runbookBaseUrl": BASE_URL},
    "grafanaDashboard": {"enabled": True, "annotations": {"grafana_folder": "Storage"}},
}
# Values, and a part of the message that must refuse them.
BAD_VALUES = [
    ({"prometheusRule": {"runbookBaseUrl": "git.example.org/weir"}}, "runbookBaseUrl"),
    ({"prometheusRule": {"job": "a"}}, "job"),
    ({"grafanaDashboard": {"enabled": True, "labels": {"grafana_dashboard": None}}}, "labels is required"),
]


def broken(folder: Path) -> Iterator[str]:
    """A sentence for each thing that is wrong. The folder is deploy/monitoring."""
    root = folder.parent.parent
    spec = yaml.safe_load((folder / "alerts.yaml").read_text())
    dashboard = json.loads((folder / "dashboard.json").read_text())
    failures = [*broken_rules(rules_of(spec)), *broken_runbook(rules_of(spec), root / RUNBOOK)]
    yield from failures
    yield from broken_dashboard(dashboard)
    if not failures:
        yield from promtool("alerts.yaml", spec, [unit_test(case, spec, {"job": "weir"}) for case in CASES])
        yield from broken_chart(root / "deploy/chart", spec, dashboard)


def rules_of(spec: Object) -> list[Object]:
    return [rule for group in spec["groups"] for rule in group["rules"]]


def broken_rules(rules: list[Object]) -> Iterator[str]:
    names = [rule["alert"] for rule in rules]
    if len(set(names)) < len(names):
        yield "alerts.yaml: two alerts have one name"
    tested = {alert.name for case in CASES for alert in case.alerts}
    for name in sorted(set(names) - tested):
        yield f"alerts.yaml: no case in alert_cases.py raises {name}"
    for name in sorted(tested - set(names)):
        yield f"alerts.yaml: {name} is missing"
    for rule in rules:
        if not {"summary", "action"} <= rule.get("annotations", {}).keys():
            yield f"alerts.yaml: {rule['alert']} lacks a summary or an action"
        if rule.get("labels", {}).get("severity") not in ("warning", "critical"):
            yield f"alerts.yaml: {rule['alert']} is neither a warning nor critical"


def anchors(page: Path) -> set[str]:
    """The fragments that lead to the headings of a Markdown page."""
    text = re.sub(r"(?ms)^```.*?^```", "", page.read_text())
    return {re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in re.findall(r"(?m)^#+ (.+)", text)}


def broken_runbook(rules: list[Object], page: Path) -> Iterator[str]:
    text, headings = page.read_text(), anchors(page)
    for rule in rules:
        name = rule["alert"]
        if rule.get("annotations", {}).get("runbook_url") != f"{RUNBOOK}#{name.lower()}":
            yield f"alerts.yaml: the runbook_url of {name} is not {RUNBOOK}#{name.lower()}"
        if name.lower() not in headings:
            yield f"runbook.md: {name} has no heading"
    for name in sorted(set(re.findall(r"\bWeir[A-Z]\w+", text)) - {rule["alert"] for rule in rules}):
        yield f"runbook.md: {name} is no alert"
    for path, fragment in re.findall(r"\]\(([^):#]*)#([^)]+)\)", text):
        target = page.parent / path if path else page
        if not target.is_file() or fragment not in anchors(target):
            yield f"runbook.md: {path}#{fragment} leads to no heading"


def broken_dashboard(dashboard: Object) -> Iterator[str]:
    panels = dashboard["panels"]
    for key in ("id", "title"):
        if len({panel[key] for panel in panels}) < len(panels):
            yield f"dashboard.json: two panels have one {key}"
    for panel in panels:
        if not panel["targets"] or not all(target["expr"] for target in panel["targets"]):
            yield f"dashboard.json: {panel['title']} shows nothing"


def input_series(case: Case, target: dict[str, str]) -> Iterator[Object]:
    common = ",".join(f'{label}="{value}"' for label, value in target.items())
    for (series, instance), samples in case.samples.items():
        name, _, labels = series.removesuffix("}").partition("{")
        words = []
        for value, run in itertools.groupby(samples):
            repeats = len(list(run)) - 1
            # Prometheus marks a series as stale when a scrape lacks it, instead of using the last value for 5 minutes.
            words += ["stale", *["_"] * repeats] if value is None else [f"{value}+0x{repeats}"]
        yield {"series": f'{name}{{{common},instance="{instance}",{labels}}}', "values": " ".join(words)}


def unit_test(case: Case, spec: Object, target: dict[str, str]) -> Object:
    """Each alert begins and ends in exactly its minutes, with its summary, its labels and all those of `target`. No other
    alert ever fires."""
    rules = {rule["alert"]: rule for rule in rules_of(spec)}
    edges = {(alert.name, edge) for alert in case.alerts for edge in (alert.start, alert.end) if edge is not None}
    checks = []
    for name, minute in sorted(edges | {(name, edge - 1) for name, edge in edges if edge}):
        expected = [
            {
                "exp_labels": rules[name]["labels"] | alert.labels | target,
                "exp_annotations": rules[name]["annotations"] | {"summary": alert.summary.format_map(target)},
            }
            for alert in case.alerts
            if alert.name == name and alert.start <= minute < (alert.end or case.minutes + 1)
        ]
        checks.append({"alertname": name, "eval_time": f"{minute}m", "exp_alerts": expected})
    ever_fired = {
        # promtool names the case only if an alert_rule_test fails.
        "expr": f'group by (alertname) (count_over_time(ALERTS{{alertstate="firing"}}[1w])) # {case.name}',
        "eval_time": f"{case.minutes}m",
        "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in {name for name, _ in edges}],
    }
    return {
        "name": case.name,
        "interval": "1m",
        "input_series": list(input_series(case, target)),
        "alert_rule_test": checks,
        "promql_expr_test": [ever_fired],
    }


def promtool(title: str, spec: Object, tests: list[Object]) -> Iterator[str]:
    program = shutil.which("promtool") or sys.exit("deploy: FAILED: promtool is not on PATH; tests/all fetches it")
    with tempfile.TemporaryDirectory() as directory:
        # JSON is YAML too.
        Path(directory, "rules.yaml").write_text(json.dumps(spec))
        suite = {"rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": tests}
        Path(directory, "tests.yaml").write_text(json.dumps(suite))
        command = [program, "test", "rules", "tests.yaml"]
        # By default, it spends much of its time on collecting garbage.
        lazy = os.environ | {"GOGC": "1000"}
        # It needs a minute of CPU time, beside other tests. So only the runner limits its time.
        done = subprocess.run(command, cwd=directory, env=lazy, check=False, capture_output=True, text=True)
    if done.returncode:
        yield f"{title}: promtool test rules:\n{done.stdout}{done.stderr}"


def broken_chart(chart: Path, spec: Object, dashboard: Object) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as directory:
        command = ["helm", "package", str(chart), "--destination", directory]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=600)
        release = helm.render(next(Path(directory).glob("*.tgz")), INSTALLED, namespace=NAMESPACE)
    plain = helm.render(chart, {"prometheusRule": {"enabled": True}, "grafanaDashboard": {"enabled": True}})
    default = helm.render(chart, {})
    # What `helm upgrade --reuse-values` passes for a release of the chart 0.1.0.
    older = helm.render(chart, {"prometheusRule": None, "grafanaDashboard": None})

    (rule,), (config,), (monitor,) = (release.all(kind) for kind in ("PrometheusRule", "ConfigMap", "ServiceMonitor"))
    ((file, text),), (plain_config,) = config["data"].items(), plain.all("ConfigMap")
    shown, links = json.loads(text), runbook_urls(spec)
    variables = {variable["name"]: variable for variable in shown["templating"]["list"]}
    relabelings = {step["targetLabel"]: step for step in monitor["spec"]["endpoints"][0]["relabelings"]}
    unwanted = [world.all(kind) for world in (default, older) for kind in ("PrometheusRule", "ConfigMap")]
    for what, holds in {
        "nothing is installed by default": not any(unwanted),
        "the rules have prometheusRule.labels": rule["metadata"]["labels"].get("release") == "prometheus",
        "links begin with runbookBaseUrl": runbook_urls(rule["spec"]) == [BASE_URL + link for link in links],
        "links are paths without runbookBaseUrl": runbook_urls(plain.all("PrometheusRule")[0]["spec"]) == links,
        "the dashboard has the sidecar's label": config["metadata"]["labels"].get("grafana_dashboard") == "1",
        "the dashboard has its annotations": config["metadata"].get("annotations") == {"grafana_folder": "Storage"},
        "the dashboard of the job weir is the file": list(map(json.loads, plain_config["data"].values()))
        == [dashboard],
        "the dashboard opens with the release's job": variables["job"]["current"]["value"] == JOB,
        "two dashboards differ in uid and title": all(shown[key] != dashboard[key] for key in ("uid", "title")),
        "two dashboards differ in their file's name": file not in plain_config["data"],
        "targets have the release's job": relabelings["job"]["replacement"] == JOB,
        "targets are named after their pods": "instance" in relabelings,
    }.items():
        if not holds:
            yield f"chart: expected that {what}"

    # Every alert must have the namespace. A second cluster has each fault too, and must add no alert.
    tests = []
    for case in (case for case in CASES if case.alerts):
        tests.append(unit_test(case, rule["spec"], {"namespace": NAMESPACE, "job": JOB}))
        tests[-1]["input_series"] += input_series(case, {"namespace": NAMESPACE, "job": "weir"})
    yield from promtool("the chart's PrometheusRule", rule["spec"], tests)

    for values, message in BAD_VALUES:
        try:
            helm.render(chart, values)
            yield f"chart: {values} was accepted"
        except helm.Refused as error:
            if message not in str(error):
                yield f"chart: {values} was refused without '{message}': {error}"


def runbook_urls(spec: Object) -> list[str]:
    return [rule["annotations"]["runbook_url"] for rule in rules_of(spec)]
