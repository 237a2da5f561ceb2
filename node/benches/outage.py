#!/usr/bin/env python3
"""Measures what a destination that stays away costs the nodes: one agent and three nodes, on this machine, with real processes.

    node/benches/outage.py --seawall target/release/seawall --commits 1200000
    node/benches/outage.py --commits 17280000 --step 2160000 --rate 20000     # two days at 100 a second

The destination's directory vanishes, and small databases are written in turns, so that as many commits as possible are entries of their
own in the log, which is the worst case. 360 000 commits are an hour at 100 a second. At each step, a follower is killed
and started again. In the end the destination comes back, and each database is restored from it and compared. Needs Python 3.9 and Linux.
"""

import argparse
import contextlib
import os
import pathlib
import sqlite3
import subprocess
import sys
import tempfile
import time

from crowd import NAME, Cluster, answer, create, disk_usage, wait_for

DATABASES = 50
HEAD = ("commits", "entries", "destination", "memory of a node: now, peak", "its disk", "killed → ready again", "peak memory of that start")


def megabytes(process, key):
    lines = pathlib.Path(f"/proc/{process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(key)) / 1000


def applied(cluster):
    """How many entries the cluster has applied."""
    return max((node.get("applied") or 0 for node in cluster.status().get("nodes", [])), default=0)


def write(connections, commits, rate):
    began = time.monotonic()
    for number in range(commits):
        if number % DATABASES == 0:
            time.sleep(max(0.0, began + number / rate - time.monotonic()))
        connections[number % DATABASES].execute("UPDATE event SET what = hex(randomblob(50))")


def measure(cluster):
    """A row of the table. Kills a follower, and starts it again."""
    leader = cluster.leader()
    # Always the same one if possible, so that the others show what a long run costs.
    number = 3 if leader != 3 else 2
    now, peak = (max(megabytes(node, key) for node in cluster.nodes) for key in ("VmRSS", "VmHWM"))
    disk = disk_usage(cluster.directory / f"node{leader}") / 1e6
    lines = answer(cluster.http[leader - 1], "/metrics").splitlines()
    is_detached = any(line.startswith("seawall_destination_detached") and line.endswith(" 1") for line in lines)
    entries = applied(cluster)
    cluster.nodes[number - 1].kill()
    cluster.nodes[number - 1].wait()
    began = time.monotonic()
    cluster.nodes[number - 1] = node = cluster.start_node(number)
    wait_for("the node is ready again", lambda: answer(cluster.http[number - 1], "/readyz"), 600)
    start = time.monotonic() - began
    state = "detached" if is_detached else "waited for"
    return f"{entries}", state, f"{now:.0f} MB, {peak:.0f} MB", f"{disk:.0f} MB", f"{start:.1f} s", f"{megabytes(node, 'VmHWM'):.0f} MB"


def upload_all(cluster):
    for number in range(DATABASES):
        name = NAME.replace("{path}", f"{number}.db")
        command = [cluster.seawall, "sync", "--socket", cluster.directory / "agent.sock", "--receipt", "all", "--timeout", "5m", name]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def compare(cluster, connections):
    for number, connection in enumerate(connections):
        name, restored = NAME.replace("{path}", f"{number}.db"), cluster.directory / "restored" / f"{number}.db"
        restored.parent.mkdir(exist_ok=True)
        subprocess.run([cluster.seawall, "restore", "-o", restored, f"file://{cluster.directory}/backups/{name}"], check=True, capture_output=True)
        with contextlib.closing(sqlite3.connect(restored)) as copy:
            if list(copy.iterdump()) != list(connection.iterdump()):
                sys.exit(f"{name} was restored with other rows")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seawall", default="target/release/seawall", type=os.path.abspath)
    parser.add_argument("--commits", type=int, default=1_200_000)
    parser.add_argument("--step", type=int, default=240_000, help="commits between two rows")
    parser.add_argument("--rate", type=int, default=4000, help="commits a second; if the nodes take fewer, several share an entry")
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="seawall-outage-") as directory:
        directory = pathlib.Path(directory)
        databases, backups = directory / "databases", directory / "backups"
        create(databases, DATABASES)
        connections = [sqlite3.connect(path, isolation_level=None, timeout=60) for path in (databases / f"{n}.db" for n in range(DATABASES))]
        for connection in connections:
            connection.execute("PRAGMA synchronous = OFF")
        cluster = Cluster(chosen.seawall, directory)
        try:
            cluster.start_agent(databases)
            wait_for("all databases are shipped", lambda: cluster.shipped() == DATABASES, 60)
            upload_all(cluster)
            backups.rename(directory / "away")
            print(f"| {' | '.join(HEAD)} |\n{'| --- ' * len(HEAD)}|")
            for commits in range(0, chosen.commits + 1, chosen.step):
                write(connections, chosen.step if commits else 0, chosen.rate)
                print(f"| {commits} | {' | '.join(measure(cluster))} |", flush=True)
            (directory / "away").rename(backups)
            began = time.monotonic()
            upload_all(cluster)
            print(f"\nThe destination had everything {time.monotonic() - began:.0f} s after it came back.")
            compare(cluster, connections)
        finally:
            cluster.stop()


if __name__ == "__main__":
    main()
