"""What no validator knows: that the files in deploy/ agree with the program, with its source, and with one another.

Called by .ci/deploy with the program and what `kubectl kustomize deploy/kubernetes` gave.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

import yaml

DEPLOY = Path("deploy")
problems = []


def expect(condition, problem):
    if not condition:
        problems.append(problem)


def documents(path):
    return [document for document in yaml.safe_load_all(Path(path).read_text()) if document]


def document(path):
    return documents(path)[0]


class Program:
    """The built `seawall`."""

    def __init__(self, path):
        self.path = path
        self.helps = {}

    def run(self, *arguments, environment=None):
        return subprocess.run([self.path, *arguments], env=environment or {}, capture_output=True, text=True, timeout=60, check=False)

    def understands(self, arguments, where):
        """Whether the program has this subcommand with these options."""
        command, *rest = arguments
        if command not in self.helps:
            ended = self.run(command, "--help")
            self.helps[command] = ended.stdout if ended.returncode == 0 else ""
        for option in [None, *(argument for argument in rest if argument.startswith("-"))]:
            known = self.helps[command] if option is None else re.search(rf"(?<!\S){option}\b", self.helps[command])
            expect(known, f"{where}: `seawall {command}` knows no {option or 'such command'}")


def with_machines(text):
    """A `seawall.yml` as it is once it has `machines` and `secret`."""
    added, count = re.subn(r"^( *)# (machines|secret):", r"\1\2:", text, flags=re.MULTILINE)
    expect(count == 2, f"a seawall.yml does not say how to add machines:\n{text}")
    return added


def takes(program, text, where):
    """Whether `seawall run` takes this `seawall.yml`, on one machine and on three."""
    variables = {name: "x" * 32 for name in re.findall(r"\$\{(\w+)\}", text)} | {"BACKUP_URL": "s3://bucket/app"}
    for yaml_text in (text, with_machines(text)):
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as written:
            written.write(yaml_text)
            written.flush()
            checked = program.run("run", "--check", "--config", written.name, environment=variables)
            expect(checked.returncode == 0, f"{where}: {checked.stderr}")


def run(program):
    """The deployments that begin with `seawall run`."""
    app = document(DEPLOY / "compose.yml")["services"]["app"]
    machine = document(DEPLOY / "compose.machines.yml")["services"]["machine"]
    commands = {
        "compose.yml": app["entrypoint"],
        "compose.yml: health check": app["healthcheck"]["test"][1:],
        "compose.machines.yml": machine["entrypoint"] + machine["command"],
        "compose.machines.yml: health check": machine["healthcheck"]["test"][1:],
    }
    takes(program, (DEPLOY / "compose/seawall.yml").read_text(), "compose/seawall.yml")

    one, more = (documents(DEPLOY / f"kubernetes/{name}.example.yaml") for name in ("run", "machines"))
    (seawall_yml,) = (resource["data"]["seawall.yml"] for resource in one if resource["kind"] == "ConfigMap")
    takes(program, seawall_yml, "run.example.yaml")
    (service,) = (resource for resource in more if resource["kind"] == "Service")
    selectors = [service["spec"]["selector"]]
    selectors += [resource["spec"].get("podSelector", resource["spec"].get("selector"))["matchLabels"]
                  for resource in one + more if resource["kind"] in ("NetworkPolicy", "PodDisruptionBudget")]
    pods = []
    version = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
    for stateful in (resource for resource in one + more if resource["kind"] == "StatefulSet"):
        name, spec = stateful["metadata"]["name"], stateful["spec"]
        labels = spec["template"]["metadata"]["labels"]
        expect(all(selector.items() <= labels.items() for selector in selectors), f"kubernetes: {selectors} do not all select {name}")
        expect(spec["serviceName"] == service["metadata"]["name"], f"kubernetes: {name} has no names by the Service")
        domain = f"{spec['serviceName']}.{stateful['metadata']['namespace']}.svc"
        pods += [f"{name}-{number}.{domain}" for number in range(spec["replicas"])]
        (container,) = spec["template"]["spec"]["containers"]
        expect({"name": "SEAWALL_MACHINE", "value": f"$(POD).{domain}"} in container["env"], f"kubernetes: {name} does not know its name")
        expect(container["image"].endswith(f":{version}"), f"kubernetes: {name} runs {container['image']}")
        commands[f"kubernetes: {name}"] = container.get("command", ["seawall", *container["args"]])
        if "readinessProbe" in container:
            commands[f"kubernetes: probe of {name}"] = container["readinessProbe"]["exec"]["command"]
    listed = yaml.safe_load(with_machines(seawall_yml))["machines"]
    expect(listed == pods, f"run.example.yaml lists {listed}, the pods are {pods}")
    for where, (first, *arguments) in commands.items():
        expect(first == "seawall", f"{where}: {first} is the first process")
        program.understands([argument for argument in arguments if argument != "--"], where)


def addresses(node_yml):
    return {int(node["id"]): node["address"] for node in yaml.safe_load(node_yml)["cluster"]["nodes"]}


def compose(program):
    file = document(DEPLOY / "compose-cluster.yml")
    services = file["services"]
    node_yml = (DEPLOY / "compose/node.yml").read_text()
    agent_yml = (DEPLOY / "compose/agent.yml").read_text()
    named = addresses(node_yml)
    nodes = {}
    for name, service in services.items():
        environment = service.get("environment", {})
        if "SEAWALL_NODE_ID" in environment:
            nodes[int(environment["SEAWALL_NODE_ID"])] = f"{name}:7400"
        for port in service.get("ports", []):
            here = str(port).startswith("127.0.0.1:")
            expect(here, f"compose-cluster.yml: {name} publishes {port} beyond this machine")
        if name not in ("prometheus", "grafana"):
            private = service.get("network_mode") == "none" or service.get("networks") == ["cluster"]
            expect(private, f"compose-cluster.yml: {name} is on other networks than `cluster`")
        test = service.get("healthcheck", {}).get("test", [])
        if test[:2] == ["CMD", "seawall"]:
            program.understands(test[2:], f"compose-cluster.yml: health check of {name}")
        if service.get("image") == "seawall" and "command" in service and "entrypoint" not in service:
            program.understands(service["command"], f"compose-cluster.yml: command of {name}")
    expect(file["networks"]["cluster"]["internal"], "compose-cluster.yml: the network `cluster` is not internal")
    expect(named == nodes, f"compose/node.yml names {named}, compose-cluster.yml has {nodes}")
    ships_to = yaml.safe_load(agent_yml)["cluster"]
    expect(ships_to == list(nodes.values()), f"compose/agent.yml names {ships_to}")
    scraped = document(DEPLOY / "monitoring/prometheus.yml")["scrape_configs"][0]["static_configs"][0]["targets"]
    expect(
        scraped == [address.replace(":7400", ":7480") for address in nodes.values()],
        f"prometheus.yml scrapes {scraped}, which are not the nodes of compose-cluster.yml",
    )


def systemd(program):
    etc = DEPLOY / "systemd/etc"
    for file in sorted((etc / "agent").glob("*.yml")):
        socket = yaml.safe_load(file.read_text())["socket"]
        own = socket.startswith(f"/run/seawall-agent/{file.stem}/")
        expect(own, f"{file}: {socket} is not in its RuntimeDirectory")
    for file in sorted((etc / "run").glob("*.yml")):
        written = yaml.safe_load(file.read_text())
        own = written["socket"].startswith(f"/run/seawall-run/{file.stem}/") and written["data-dir"] == f"/var/lib/seawall-run/{file.stem}"
        expect(own, f"{file}: socket or data-dir is not in the directories of its unit")
        takes(program, file.read_text(), str(file))
    listens = yaml.safe_load((etc / "node.yml").read_text())["node"]
    for key in ("listen", "http"):
        expect(re.match(r"(10|127|192\.168)\.", listens[key]), f"systemd/etc/node.yml: {key} is no private address")
    for unit in DEPLOY.glob("systemd/*.service"):
        command = re.search(r"^ExecStart=/usr/bin/seawall (.*)$", unit.read_text(), re.MULTILINE)
        program.understands(command[1].split(), str(unit))


def kubernetes(program, rendered):
    kinds = {resource["kind"]: resource for resource in rendered}
    stateful, service = kinds["StatefulSet"]["spec"], kinds["Service"]["spec"]
    pod = stateful["template"]
    labels = pod["metadata"]["labels"]
    (apart,) = pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    drains = kinds["PodDisruptionBudget"]["spec"]
    selectors = {
        "StatefulSet": stateful["selector"]["matchLabels"],
        "Service": service["selector"],
        "PodDisruptionBudget": drains["selector"]["matchLabels"],
        "NetworkPolicy": kinds["NetworkPolicy"]["spec"]["podSelector"]["matchLabels"],
        "anti-affinity": apart["labelSelector"]["matchLabels"],
    }
    for kind, selector in selectors.items():
        expect(selector.items() <= labels.items(), f"kubernetes: {kind} selects {selector}, the nodes are {labels}")
    expect(drains.get("maxUnavailable") == 1, "kubernetes: more than one node may be drained")
    parallel = stateful.get("podManagementPolicy") == "Parallel"
    expect(parallel, "kubernetes: pods that wait for one another form no cluster")
    expect(service.get("publishNotReadyAddresses"), "kubernetes: nodes that are not ready cannot find one another")
    for resource in rendered:
        kind = resource["kind"]
        opened = resource.get("spec", {}).get("type", "ClusterIP") != "ClusterIP"
        public = kind == "Ingress" or (kind == "Service" and opened)
        expect(not public, f"kubernetes: {kind} opens the cluster to the outside")

    namespace, start = kinds["StatefulSet"]["metadata"]["namespace"], stateful["ordinals"]["start"]
    name = kinds["StatefulSet"]["metadata"]["name"]
    pods = {
        number: f"{name}-{number}.{stateful['serviceName']}.{namespace}.svc:7400"
        for number in range(start, start + stateful["replicas"])
    }
    node_yml = next(resource["data"]["node.yml"] for resource in rendered if "node.yml" in resource.get("data", {}))
    expect(addresses(node_yml) == pods, f"kubernetes: node.yml names {addresses(node_yml)}, the pods are {pods}")
    (secret,) = documents(DEPLOY / "kubernetes/secret.example.yaml")
    (node,) = pod["spec"]["containers"]
    refers = [source["secretRef"]["name"] for source in node["envFrom"]]
    expect(refers == [secret["metadata"]["name"]], f"kubernetes: the nodes read the secret {refers}")
    program.understands(node["args"], "kubernetes/statefulset.yaml")
    section = yaml.safe_load(node_yml)["node"]
    listens = {"grpc": section["listen"], "http": section["http"]}
    listens = {name: int(address.rsplit(":", 1)[1]) for name, address in listens.items()}
    opens = {port["name"]: port["containerPort"] for port in node["ports"]}
    serves = {port["targetPort"]: port["port"] for port in service["ports"]}
    expect(opens == listens, f"kubernetes: a pod opens {opens}, node.yml says {listens}")
    expect(serves == listens, f"kubernetes: the Service has {serves}, node.yml says {listens}")
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        command = node[probe]["exec"]["command"]
        program.understands(command[1:], f"kubernetes: {probe}")
        # A node that waits for others is not to be restarted.
        expect(("--alive" in command) == (probe != "readinessProbe"), f"kubernetes: {probe} asks {command}")

    namespace, agent, application = documents(DEPLOY / "kubernetes/agent.example.yaml")
    agent_yml = agent["data"]["agent.yml"]
    ships_to = yaml.safe_load(agent_yml)["cluster"]
    expect(ships_to == list(pods.values()), f"agent.example.yaml names {ships_to}")
    template = application["spec"]["template"]
    lets_in = kinds["NetworkPolicy"]["spec"]["ingress"][0]["from"][1]
    for selector, resource in (("namespaceSelector", namespace), ("podSelector", template)):
        let_in = lets_in[selector]["matchLabels"].items() <= resource["metadata"]["labels"].items()
        expect(let_in, f"kubernetes: the network policy keeps the agent out, by its {selector}")
    expect(application["spec"]["replicas"] == 1, "agent.example.yaml: a database has one writer")
    for container in template["spec"]["initContainers"]:
        program.understands(container["args"], f"agent.example.yaml: {container['name']}")
        urls = [argument for argument in container["args"] if argument.startswith("seawall://")]
        expect(all(url == f"seawall://{','.join(pods.values())}/app" for url in urls), f"agent.example.yaml: {urls}")
    version = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
    for container in [node, *template["spec"]["initContainers"]]:
        expect(container["image"] == f"seawall:{version}", f"kubernetes: {container['name']} runs {container['image']}")


def image(program):
    dockerfile = (DEPLOY / "Dockerfile").read_text()
    manifest = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]
    rust = manifest["package"]["rust-version"]
    expect(f"ARG RUST={rust}\n" in dockerfile, f"Dockerfile: Cargo.toml says Rust {rust}")
    sent = (DEPLOY / "Dockerfile.dockerignore").read_text().splitlines()
    folders = {member.split("/")[0] for member in manifest["members"]}
    for needed in [*sorted(folders), ".cargo", "Cargo.toml", "Cargo.lock"]:
        expect(f"!{needed}" in sent, f"Dockerfile.dockerignore: {needed} is left out, and the build needs it")
    for command in re.findall(r"^\s*CMD (\[.*\])$", dockerfile, re.MULTILINE):
        arguments = json.loads(command)
        program.understands(arguments[1:] if arguments[0] == "seawall" else arguments, "Dockerfile")


def served_metrics():
    """The metrics that a node serves, and what each is. (What agents serve themselves is not among them: no alert needs it.)"""
    found = {}
    for file in [*Path("node").glob("**/src/**/*.rs"), *Path("host/src").rglob("*.rs")]:
        for kind, name in re.findall(r'\b(counter|gauge|histogram)!\(\s*"(seawall_\w+)"', file.read_text()):
            found[name] = kind
    expect(len(found) > 20, f"only {len(found)} metrics were found in the source: is it written in another way now?")
    return found


def used_metrics(where, expression, served):
    used = set(re.findall(r"\bseawall_\w+", expression))
    for name in used:
        base = re.sub(r"_(bucket|sum|count)$", "", name)
        parts = served.get(base) == "histogram" and name != base
        expect(parts or served.get(name) in ("counter", "gauge"), f"{where}: {name} is no metric that a node serves")
    return used


def alerts(served):
    rules = [rule for group in document(DEPLOY / "monitoring/alerts.yml")["groups"] for rule in group["rules"]]
    tests = document(DEPLOY / "monitoring/alerts_test.yml")["tests"]
    samples = [
        sample["labels"] for test in tests for query in test["promql_expr_test"] for sample in query["exp_samples"]
    ]
    for rule in rules:
        name = rule["alert"]
        used_metrics(name, rule["expr"], served)
        tested = any(f'"{name}"' in labels for labels in samples)
        expect(tested, f"{name}: alerts_test.yml has no state that it fires in")
        expect(rule["labels"].get("severity") in ("warning", "critical"), f"{name}: severity is {rule['labels']}")
        expect({"summary", "description"} <= rule["annotations"].keys(), f"{name}: it does not say what is wrong")


def dashboard(served):
    for file in sorted(DEPLOY.glob("monitoring/grafana/dashboards/*.json")):
        board = json.loads(file.read_text())
        variables = {variable["name"] for variable in board["templating"]["list"]}
        panels = board["panels"]
        expect(len({panel["id"] for panel in panels}) == len(panels), f"{file}: two panels have the same id")
        cells = {}
        rules = []
        for variable in board["templating"]["list"]:
            if variable["type"] == "query":
                used_metrics(f"{file}: variable {variable['name']}", variable["query"]["query"], served)
        for panel in panels:
            where = f"{file}: {panel['title']}"
            at = panel["gridPos"]
            for x in range(at["x"], at["x"] + at["w"]):
                for y in range(at["y"], at["y"] + at["h"]):
                    expect(x < 24 and (x, y) not in cells, f"{where} lies on {cells.get((x, y), 'the edge')}")
                    cells[x, y] = panel["title"]
            for target in panel.get("targets", []):
                expression = target["expr"]
                expect(used_metrics(where, expression, served) or "up{" in expression, f"{where} shows no metric")
                unknown = set(re.findall(r"\$(\w+)", expression)) - variables - {"__rate_interval"}
                expect(not unknown, f"{where}: the variables {unknown} are not defined")
                plain = re.sub(r"\$\w+", "x", expression.replace("$__rate_interval", "5m"))
                rules.append({"record": f"panel:{panel['id']}:{target['refId']}", "expr": plain})
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as written:
            yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}, written)
            written.flush()
            command = ["promtool", "check", "rules", written.name]
            ended = subprocess.run(command, capture_output=True, text=True, check=False)
            expect(ended.returncode == 0, f"{file}: {ended.stderr}")
        provisioned = document(DEPLOY / "monitoring/grafana/provisioning/dashboards/seawall.yml")["providers"][0]
        mounts = document(DEPLOY / "compose-cluster.yml")["services"]["grafana"]["volumes"]
        shown = f"./monitoring/grafana/dashboards:{provisioned['options']['path']}:ro"
        expect(shown in mounts, f"compose-cluster.yml: Grafana does not see {file.parent}")


def main():
    program, rendered = Program(os.path.abspath(sys.argv[1])), documents(sys.argv[2])
    run(program)
    compose(program)
    systemd(program)
    kubernetes(program, rendered)
    image(program)
    served = served_metrics()
    alerts(served)
    dashboard(served)
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
