#!/usr/bin/env python3
"""Measures what thousands of databases cost: one agent and three nodes, on this machine, with real processes.

    node/benches/crowd.py --seawall target/release/seawall --svg docs/crowd.svg 10 100 1000 10000
    node/benches/crowd.py --table docs/performance.md --svg docs/crowd.svg

For each number a new cluster takes in a directory with so many small databases that nobody has open. Then nothing happens for a
while; then 100 of them are written in turns, and 50 at once, as fast as it goes, and compared with the same alone; then the leader
is killed and started again, and so is the agent. Prints a table, and with `--svg` draws what idle databases cost. With `--table`, it
measures nothing, but draws the table in a Markdown file. Needs Python 3.9 and Linux.
"""

import argparse
import collections
import contextlib
import json
import math
import os
import pathlib
import re
import shutil
import socket
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

# Nodes create the files of new images after half a minute, and verify the first uploads within a minute and a half.
SETTLE_SECONDS = 100
QUIET_SECONDS = 20
WRITE_SECONDS = 8
TICKS = os.sysconf("SC_CLK_TCK")
NAME = "t/{path}"

Row = collections.namedtuple(
    "Row",
    "databases intake agent_cpu agent_memory node_cpu node_memory disk log objects turns turns_alone turns_apart at_once at_once_alone agent_busy "
    "failover node_start agent_start",
)


def free_ports(count):
    with contextlib.ExitStack() as held:
        sockets = [held.enter_context(socket.socket()) for _ in range(count)]
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [one.getsockname()[1] for one in sockets]


def wait_for(what, condition, limit, pause=0.1):
    deadline = time.monotonic() + limit
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"not within {limit} s: {what}")
        time.sleep(pause)


def processor(process):
    """Seconds of processor time so far."""
    fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def memory(process):
    """MB in memory."""
    status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
    return next(int(line.split()[1]) for line in status.splitlines() if line.startswith("VmRSS")) / 1000


def disk_usage(directory):
    """Bytes that the files and directories below take, as the file system counts them."""
    return sum(path.lstat().st_blocks * 512 for path in directory.rglob("*"))


def answer(port, path):
    """What a process answers by HTTP; nothing if it does not, or is not ready."""
    try:
        return urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=20).read().decode()
    except OSError:
        return ""


def create(directory, count):
    """Databases of three pages. All but the first are copies of it."""
    directory.mkdir()
    first = directory / "0.db"
    connection = sqlite3.connect(first, isolation_level=None)
    connection.execute("PRAGMA journal_mode = WAL")
    connection.execute("CREATE TABLE event (id INTEGER PRIMARY KEY, what TEXT)")
    connection.execute("INSERT INTO event (what) VALUES ('begun')")
    connection.close()
    for number in range(1, count):
        shutil.copyfile(first, directory / f"{number}.db")


def write(paths, seconds, at_once):
    """Commits a second, by one writer that takes turns at all databases, or by one writer each; all stay open."""
    end = time.monotonic() + seconds
    counts = []

    def loop(mine):
        connections = [sqlite3.connect(path, isolation_level=None, timeout=60) for path in mine]
        count = 0
        while time.monotonic() < end:
            connections[count % len(mine)].execute("INSERT INTO event (what) VALUES ('more')")
            count += 1
        counts.append(count)
        for connection in connections:
            connection.close()

    writers = [threading.Thread(target=loop, args=([path],)) for path in paths] if at_once else [threading.Thread(target=loop, args=(paths,))]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    return sum(counts) / seconds


def set_cores(pid, cores):
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(task.name), cores)


def share_on_own_core(processes, written, alone):
    """How much of its rate a writer keeps that has a core to itself, as when the nodes are on other machines: the median of five turns."""
    cores = os.sched_getaffinity(0)
    own = {min(cores)}
    try:
        set_cores(os.getpid(), own)
        for process in processes:
            set_cores(process.pid, cores - own or own)
        shares = []
        for _ in range(5):
            # What is left of the last turn must not slow down the writer that is alone.
            time.sleep(2)
            without = write(alone, WRITE_SECONDS / 2, False)
            shares.append(write(written, WRITE_SECONDS / 2, False) / without)
        return statistics.median(shares)
    finally:
        for pid in [os.getpid(), *(process.pid for process in processes)]:
            set_cores(pid, cores)


class Cluster:
    """Three nodes and an agent, which has all databases of a directory."""

    def __init__(self, seawall, directory):
        self.seawall, self.directory = seawall, directory
        # The processes watch the directory of their configurations.
        (directory / "logs").mkdir()
        ports, self.http = free_ports(3), free_ports(4)
        self.addresses = [f"127.0.0.1:{port}" for port in ports]
        nodes = ", ".join(f"{{ id: {number}, address: {address} }}" for number, address in enumerate(self.addresses, 1))
        self.nodes = []
        for number, address in enumerate(self.addresses, 1):
            config = directory / f"node{number}.yml"
            config.write_text(
                f"node: {{ id: {number}, data-dir: node{number}, listen: {address}, http: 127.0.0.1:{self.http[number - 1]} }}\n"
                f"cluster: {{ name: crowd, nodes: [ {nodes} ] }}\n"
                f'destinations: [ {{ name: local, url: "file://{directory}/backups" }} ]\n'
            )
            self.nodes.append(self.start_node(number))
        wait_for("a leader", self.leader, 60)

    def start_node(self, number):
        return self.run(f"node{number}", "node", "--config", str(self.directory / f"node{number}.yml"))

    def run(self, name, *arguments):
        with open(self.directory / "logs" / f"{name}.log", "a") as log:
            return subprocess.Popen([self.seawall, *arguments], stdout=log, stderr=log, cwd=self.directory)

    def status(self):
        command = [self.seawall, "status", "--json", "--cluster", ",".join(self.addresses)]
        answer = subprocess.run(command, capture_output=True, text=True).stdout
        return json.loads(answer) if answer else {}

    def leader(self):
        # Before there is a cluster, the answer is an error.
        nodes = self.status().get("nodes", [])
        return next((int(node["id"]) for node in nodes if node.get("role") == "leader"), None)

    def start_agent(self, databases):
        config = self.directory / "agent.yml"
        config.write_text(
            f"cluster: [ {', '.join(self.addresses)} ]\nhttp: 127.0.0.1:{self.http[3]}\n"
            f'dbs: [ {{ dir: {databases}, pattern: "*.db", name: "{NAME}" }} ]\n'
        )
        self.agent = self.run("agent", "agent", "--config", str(config))

    def shipped(self):
        """Databases whose agent says that the cluster has all of them."""
        lines = answer(self.http[3], "/metrics").splitlines()
        return sum(line.startswith("seawall_agent_live{") and line.endswith(" 1") for line in lines)

    def log_bytes(self):
        """Bytes that the first node wrote to its log."""
        lines = answer(self.http[0], "/metrics").splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith("seawall_log_written_bytes_total "))

    def sync(self, database, limit=60):
        name = NAME.replace("{path}", database)
        command = [self.seawall, "sync", "--socket", str(self.directory / "agent.sock"), name, "--timeout", f"{limit}s"]
        return subprocess.run(command, capture_output=True).returncode == 0

    def stop(self):
        for process in [*self.nodes, self.agent]:
            process.kill()
            process.wait()


def measure(seawall, count):
    with tempfile.TemporaryDirectory(prefix="seawall-crowd-") as directory:
        directory = pathlib.Path(directory)
        databases = directory / "databases"
        create(databases, count)
        create(directory / "alone", min(count, 100))
        alone = [directory / "alone" / f"{number}.db" for number in range(min(count, 100))]
        turns_alone, at_once_alone = write(alone, WRITE_SECONDS, False), write(alone[:50], WRITE_SECONDS, True)
        cluster = Cluster(seawall, directory)
        try:
            log = cluster.log_bytes()
            began = time.monotonic()
            cluster.start_agent(databases)
            # The agent renders its metrics once a second, and reading them takes its time, too.
            wait_for("all databases are shipped", lambda: cluster.shipped() == count, 1200, pause=0.5)
            intake = time.monotonic() - began
            busy = ", ".join(f"{processor(process):.1f}" for process in [cluster.agent, *cluster.nodes])
            print(f"{count} taken in after {intake:.1f} s; processor seconds of agent and nodes: {busy}", file=sys.stderr)
            time.sleep(SETTLE_SECONDS)
            processes = [cluster.agent, *cluster.nodes]
            before = [processor(process) for process in processes]
            time.sleep(QUIET_SECONDS)
            agent, *nodes = [(processor(process) - was) / QUIET_SECONDS for process, was in zip(processes, before)]
            agent_memory, *node_memory = [memory(process) for process in processes]
            log = (cluster.log_bytes() - log) / count
            disk = disk_usage(directory / "node1" / "images") / count
            objects = sum(path.is_file() for path in (directory / "backups").rglob("*")) / count
            written = [databases / f"{number}.db" for number in range(min(count, 100))]
            turns = write(written, WRITE_SECONDS, False)
            turns_apart = share_on_own_core(processes, written, alone)
            busy = processor(cluster.agent)
            at_once = write(written[:50], WRITE_SECONDS, True)
            busy = (processor(cluster.agent) - busy) / WRITE_SECONDS
            cluster.sync("0.db")
            number = cluster.leader()
            killed = cluster.nodes[number - 1]
            killed.kill()
            died = time.monotonic()
            connection = sqlite3.connect(written[0], isolation_level=None)
            connection.execute("INSERT INTO event (what) VALUES ('after')")
            if not cluster.sync("0.db"):
                sys.exit("nothing is acknowledged after the leader's death")
            failover = time.monotonic() - died
            killed.wait()
            began = time.monotonic()
            cluster.nodes[number - 1] = cluster.start_node(number)
            wait_for("the node is ready again", lambda: answer(cluster.http[number - 1], "/readyz"), 600)
            node_start = time.monotonic() - began
            cluster.agent.kill()
            cluster.agent.wait()
            began = time.monotonic()
            cluster.start_agent(databases)
            wait_for("all databases are shipped again", lambda: cluster.shipped() == count, 1200)
            agent_start = time.monotonic() - began
        finally:
            cluster.stop()
        costs = (agent, agent_memory, max(nodes), max(node_memory), disk, log, objects)
        writes = (turns, turns_alone, turns_apart, at_once, at_once_alone, busy)
        return Row(count, intake, *costs, *writes, failover, node_start, agent_start)


def table(rows):
    """The rows in Markdown, each as a column."""
    lines = [
        ("databases", lambda row: f"{row.databases}"),
        ("all taken in after", lambda row: f"{row.intake:.1f} s"),
        ("idle: agent", lambda row: f"{row.agent_cpu * 100:.1f} %, {row.agent_memory:.0f} MB"),
        ("idle: busiest node", lambda row: f"{row.node_cpu * 100:.1f} %, {row.node_memory:.0f} MB"),
        ("each on a node's disk, and in its log", lambda row: f"{row.disk / 1000:.0f} kB, {row.log / 1000:.1f} kB"),
        ("objects of each at the destination", lambda row: f"{row.objects:.1f}"),
        ("100 written in turns", lambda row: f"{row.turns:.0f}/s ({row.turns / row.turns_alone:.0%} of alone)"),
        ("… by a writer on a core of its own", lambda row: f"{row.turns_apart:.0%} of alone"),
        ("50 written at once", lambda row: f"{row.at_once:.0f}/s ({row.at_once / row.at_once_alone:.0%} of alone)"),
        ("… agent meanwhile", lambda row: f"{row.agent_busy:.0%} of a core"),
        ("leader killed → acknowledged again", lambda row: f"{row.failover:.1f} s"),
        ("node started again → ready", lambda row: f"{row.node_start:.1f} s"),
        ("agent killed and started again → all shipped", lambda row: f"{row.agent_start:.1f} s"),
    ]
    head, *rest = [f"| {name} | " + " | ".join(show(row) for row in rows) + " |" for name, show in lines]
    return "\n".join([head, "| --- " * (len(rows) + 1) + "|", *rest])


def idle_costs(markdown):
    """What tables say about idle databases: {process: {databases: (% of a core, MB)}}. Of a range, the upper end counts."""
    counts, costs = [], {}
    for line in markdown.splitlines():
        name, *cells = (cell.strip() for cell in line.strip("| ").split("|"))
        if cells and all(re.fullmatch(r"\d[\d ]*( databases)?", cell) for cell in cells):
            counts = [int(re.sub(r"\D", "", cell)) for cell in cells]
        process = re.search("agent|leader|follower|node", name)
        values = [re.fullmatch(r"(?:[\d.]+–)?([\d.]+) %, (?:[\d.]+–)?([\d.]+) MB", cell) for cell in cells]
        if process and values and all(values):
            costs[process.group()] = {count: tuple(map(float, value.groups())) for count, value in zip(counts, values)}
    return costs


STYLE = """
    text { fill: #1f2328; } .page { fill: #ffffff; stroke: #d0d7de; } .grid { stroke: #d8dee4; } .note { fill: #57606a; }
    .line { fill: none; stroke-width: 2; } .dot { stroke-width: 6; stroke-linecap: round; } .a { stroke: #0969da; } .b { stroke: #bc4c00; } .c { stroke: #1a7f37; }
    @media (prefers-color-scheme: dark) {
      text { fill: #e6edf3; } .page { fill: #0d1117; stroke: #30363d; } .grid { stroke: #30363d; } .note { fill: #9da7b3; }
      .a { stroke: #58a6ff; } .b { stroke: #f0883e; } .c { stroke: #3fb950; }
    }
"""
PLOT_WIDTH, PLOT_TOP, PLOT_BOTTOM = 210, 50, 200


def draw(markdown, path):
    """Draws processor time and memory over the number of idle databases, next to each other."""
    costs = idle_costs(markdown)
    counts = sorted({count for values in costs.values() for count in values})
    if not counts:
        sys.exit("no table says what idle databases cost, in rows such as `| idle: agent | 0.2 %, 80 MB |`")
    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 740 250" width="740" height="250" role="img" '
        """font-family="system-ui, -apple-system, 'Segoe UI', 'DejaVu Sans', sans-serif" font-size="12">""",
        "  <title>What idle databases cost</title>",
        f"  <style>{STYLE}  </style>",
        '  <rect class="page" x="0.5" y="0.5" width="739" height="249" rx="10"/>',
    ]

    def text(x, y, content, more=""):
        parts.append(f'  <text x="{x:.0f}" y="{y:.0f}"{more}>{content}</text>')

    for panel, title in enumerate(["processor time, % of a core", "memory, MB"]):
        left = 50 + 365 * panel
        most = max(values[count][panel] for values in costs.values() for count in values)
        steps = (digit * 10**power for power in range(-2, 9) for digit in (1, 2, 5))
        step = next(step for step in steps if most <= 4 * step)
        lines = max(math.ceil(most / step), 1)

        def across(count):
            spread = math.log(counts[-1] / counts[0])
            return left + PLOT_WIDTH * (math.log(count / counts[0]) / spread if spread else 0.5)

        def up(value):
            return PLOT_BOTTOM - (PLOT_BOTTOM - PLOT_TOP) * value / (lines * step)

        text(left, 28, title, ' font-weight="600"')
        for line in range(lines + 1):
            parts.append(f'  <path class="grid" d="M{left} {up(line * step):.1f}h{PLOT_WIDTH}"/>')
            text(left - 8, up(line * step) + 4, f"{line * step:g}", ' class="note" text-anchor="end"')
        for count in counts:
            text(across(count), PLOT_BOTTOM + 20, f"{count:,}".replace(",", " "), ' class="note" text-anchor="middle"')
        text(left + PLOT_WIDTH / 2, PLOT_BOTTOM + 38, "databases", ' class="note" text-anchor="middle"')
        ends = {process: values[max(values)][panel] for process, values in costs.items()}
        label = 0
        for process in sorted(costs, key=ends.get, reverse=True):
            color = "abc"[sorted(costs).index(process) % 3]
            points = [f"{across(count):.1f} {up(value[panel]):.1f}" for count, value in sorted(costs[process].items())]
            parts.append(f'  <path class="line {color}" d="M{"L".join(points)}"/>')
            parts.append(f'  <path class="dot {color}" d="M{"h0M".join(points)}h0"/>')
            # Next to the end of its line, but not on the label above.
            label = max(up(ends[process]) + 4, label + 14)
            text(left + PLOT_WIDTH + 8, label, f"{process} {ends[process]:g}")
    parts.append("</svg>\n")
    pathlib.Path(path).write_text("\n".join(parts), encoding="utf-8")


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--seawall", default="target/release/seawall", help="the program")
    arguments.add_argument("--svg", metavar="FILE", help="draws what idle databases cost into this file")
    arguments.add_argument("--table", metavar="FILE", help="draws the table in this Markdown file, and measures nothing")
    arguments.add_argument("counts", nargs="*", type=int, default=[100, 1000], help="numbers of databases")
    chosen = arguments.parse_args()
    if chosen.table:
        if not chosen.svg:
            arguments.error("--table needs --svg: say where to draw")
        return draw(pathlib.Path(chosen.table).read_text(encoding="utf-8"), chosen.svg)
    rows = []
    for count in chosen.counts:
        rows.append(measure(os.path.abspath(chosen.seawall), count))
        print(rows[-1], file=sys.stderr)
    measured = table(rows)
    print(measured)
    if chosen.svg:
        draw(measured, chosen.svg)


if __name__ == "__main__":
    main()
