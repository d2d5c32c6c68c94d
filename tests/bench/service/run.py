"""Runs nodes and a coordinator with producers and dashboards, verifies the counts, and prints the costs."""

import argparse
import itertools
import os
import resource
import time
from collections.abc import Callable
from concurrent import futures
from typing import NamedTuple

import numpy as np

from bench import cluster
from bench.cluster import Cluster
from bench.measure import cpu_seconds, machine, memory_bytes, print_table, report, spread
from bench.peers.events import BATCH_SECONDS, site_name
from bench.peers.producer import Producer
from bench.peers.questions import STEP_SECONDS
from bench.service.dashboard import Dashboard, screen_subscriptions, separate_subscriptions
from bench.service.traffic import Traffic
from nodes import until

# Shards still move for a moment after all nodes are ready.
WARM_UP_SECONDS = 2
# Longer than one merge of closed tables takes.
MERGE_SECONDS = 10
BACKDATED = "Flushes: backdated. The first two thirds of the events fill one closed bucket each, and the last third has the current time."
REAL_TIME = "Flushes: by the clock. All events have the current time."


class Setup(NamedTuple):
    nodes: int
    dashboards: int
    view: str

    def __str__(self) -> str:
        return f"{self.nodes} nodes, {self.dashboards:,} dashboards" + (f", {self.view}" if self.dashboards else "")


class FirstFlush:
    """Watches the first bucket that ends under the load. Times are seconds from the start."""

    def __init__(self, rate: int) -> None:
        self.start = time.monotonic()
        self.bucket_end = -time.time() % STEP_SECONDS
        # The last batch may belong to either bucket.
        self.events = max(rate * (self.bucket_end - BATCH_SECONDS), 1)
        self.committed: float | None = None

    def sample(self, members: Cluster) -> None:
        is_awaited = self.committed is None and time.monotonic() - self.start > self.bucket_end
        if is_awaited and members.metric("committed_rows_total") >= self.events:
            self.committed = time.monotonic() - self.start

    def figures(self) -> dict[str, float]:
        if self.committed is None:
            return {}
        return {"events of the first bucket": self.events, "from its end to its commit, s": self.committed - self.bucket_end}

    def covers(self, times: np.ndarray) -> np.ndarray:
        """Selects the events that are on their way between the end of the bucket and the handover after its commit."""
        return (times > self.bucket_end - 2) & (times < (self.committed or np.inf) + 5)


def event_clock(options: argparse.Namespace) -> Callable[[int], int]:
    """Returns the function from a batch's position to its time. A closed bucket is flushed ten seconds after its last event."""
    now, third = time.time(), options.seconds / 3
    # The bucket before the open one may still wait for stragglers.
    first_bucket = now - now % STEP_SECONDS - 3 * STEP_SECONDS

    def time_ms(batch: int) -> int:
        part, elapsed = divmod(batch * BATCH_SECONDS, third)
        if options.real_time or part >= 2:
            return int((now + batch * BATCH_SECONDS) * 1000)
        return int((first_bucket + part * STEP_SECONDS + elapsed % (STEP_SECONDS - 1)) * 1000)

    return time_ms


class Role:
    """CPU time and memory of some processes, from now on."""

    def __init__(self, name: str, pids: list[int]) -> None:
        self.name, self.pids = name, pids
        self.first_cpu_seconds = sum(map(cpu_seconds, pids))
        self.first_bytes = self.most_bytes = sum(map(memory_bytes, pids))

    def sample(self) -> None:
        self.most_bytes = max(self.most_bytes, sum(map(memory_bytes, self.pids)))

    def figures(self, events: int, seconds: float) -> dict[str, float]:
        cpu = sum(map(cpu_seconds, self.pids)) - self.first_cpu_seconds
        growth = self.most_bytes - self.first_bytes
        return {
            f"{self.name}: cores": cpu / seconds,
            f"{self.name}: CPU per event, µs": cpu / events * 1e6,
            f"{self.name}: most memory, MB": self.most_bytes / 1e6,
            f"{self.name}: its growth per event, bytes": growth / events,
        }


def open_dashboards(members: Cluster, setup: Setup, options: argparse.Namespace) -> list[Dashboard]:
    dashboards = []
    for at in range(setup.dashboards):
        site, is_screen = at % options.watched_sites, setup.view != "separate"
        cards = screen_subscriptions(setup.view, site_name(site)) if is_screen else separate_subscriptions(site)
        dashboards.append(Dashboard(members.coordinator.port, site, cards, is_screen))
        time.sleep(1 / options.watched_sites if at < options.watched_sites else 0.005)
    until("each dashboard has an answer", lambda: all(dashboard.shows(0) and dashboard.updates for dashboard in dashboards))
    return dashboards


def send(members: Cluster, producers: list[Producer], starts: list[float], roles: list[Role], flush: FirstFlush | None) -> float:
    """Runs the producers to their end. Returns the bytes of all journals per event, as last seen before the first commit."""
    journal_bytes, has_committed = float("nan"), False
    # The pool is not joined on an error: the producers end when the cluster stops.
    pool = futures.ThreadPoolExecutor(len(producers))
    running = {pool.submit(producer.run, start) for producer, start in zip(producers, starts, strict=True)}
    while running:
        done, running = futures.wait(running, timeout=2)
        for future in done:
            future.result()
        for role in roles:
            role.sample()
        if flush:
            flush.sample(members)
        if not has_committed:
            size = members.metric("journal_bytes")
            events = sum(len(producer.latencies) * producer.batches[0].events for producer in producers)
            has_committed = members.metric("commits_total") > 0
            if events and not has_committed:
                journal_bytes = size / events
    return journal_bytes


def percentiles(name: str, seconds: np.ndarray) -> dict[str, float]:
    return {f"{name} p{percent}, ms": float(np.percentile(seconds, percent)) * 1000 for percent in (50, 99)}


def dashboard_figures(members: Cluster, dashboards: list[Dashboard], traffic: Traffic, start: float) -> dict[str, float]:
    """Waits until each dashboard shows exactly the views of its site."""
    until("each dashboard has all views", lambda: all(one.shows(len(traffic.due[one.site])) for one in dashboards))
    updates = sum(one.updates for one in dashboards)
    full_reads = members.metric("live_queries_total", 'read="everything"')
    return {
        "updates of all dashboards per second": updates / (time.monotonic() - start),
        "partial updates, %": sum(one.partial_updates for one in dashboards) / updates * 100,
        "updates that say they are late, %": sum(one.delayed_updates for one in dashboards) / updates * 100,
        "live queries that read all data again, %": full_reads / max(members.metric("live_queries_total"), 1) * 100,
        **percentiles("from an event to a dashboard", np.concatenate([one.delays(start + traffic.due[one.site]) for one in dashboards])),
    }


def longest_delays(dashboards: list[Dashboard], traffic: Traffic, start: float, flush: FirstFlush) -> dict[str, float]:
    longest: dict[str, float] = {}
    for one in dashboards:
        delays, during = one.delays(start + traffic.due[one.site]), flush.covers(traffic.due[one.site])
        for when, part in [("around the first flush", delays[during]), ("at other times", delays[~during])]:
            if len(part):
                name = f"longest delay {when}, ms"
                longest[name] = max(longest.get(name, 0), float(part.max()) * 1000)
    return longest


def storage_figures(members: Cluster, committed_events: float) -> dict[str, float]:
    """Waits until this number of events is committed, and no flush is due."""
    until("the backdated events are committed", lambda: members.metric("committed_rows_total") >= committed_events)
    until("all flushes have ended", lambda: members.metric("flush_due_since_timestamp_seconds") == 0)
    stored = sum(file.stat().st_size for file in members.store.rglob("*") if file.is_file())
    return {
        "store per committed event, bytes": stored / (members.metric("committed_rows_total") or float("nan")),
        "tables in memory per event and owner, bytes": members.metric("rollup_bytes") / max(members.metric("rollup_rows"), 1),
    }


def committed_bytes(members: Cluster, events: int) -> float:
    """Waits until all events are committed, and their tables merged. Returns the memory of an event in each owner."""

    def is_committed() -> bool:
        time.sleep(2)
        return members.metric("committed_rows_total") >= events and members.metric("journal_blocks") == 0

    def is_merged() -> bool:
        before = members.metric("rollup_bytes")
        time.sleep(MERGE_SECONDS)
        return members.metric("rollup_bytes") == before

    until("all owners know all commits", is_committed, timeout=3 * STEP_SECONDS)
    until("the tables are merged", is_merged, timeout=STEP_SECONDS)
    return members.metric("closed_table_bytes") / members.metric("closed_table_rows")


def run_once(setup: Setup, options: argparse.Namespace, traffic: Traffic, figures: dict[str, float]) -> None:
    """Adds to `figures` as it goes, because those of an overloaded cluster help to explain its failure."""
    flags = ["--max-subscriptions", 32 * setup.dashboards] if setup.dashboards > 500 else []
    with cluster.start([options.program] * setup.nodes, coordinator_flags=flags) as members:
        time.sleep(WARM_UP_SECONDS)
        dashboards = open_dashboards(members, setup, options)
        if options.full_bucket:
            time.sleep(-time.time() % STEP_SECONDS + BATCH_SECONDS)
        nodes, coordinator = [node.pid for node in members.nodes], [members.coordinator.pid]
        report(f"{setup}: sending for {options.seconds} s; processes: {','.join(map(str, nodes + coordinator))}")
        roles = [Role("nodes", nodes), Role("coordinator", coordinator), Role("this benchmark", [os.getpid()])]
        start, clock = time.monotonic(), event_clock(options)
        flush = FirstFlush(options.rate) if options.real_time else None
        producers = [Producer(members.nodes[0].address, batches, clock) for batches in traffic.batches]
        journal_bytes = send(members, producers, [start + offset for offset in traffic.offsets], roles, flush)
        seconds = time.monotonic() - start
        for role in roles:
            figures |= role.figures(traffic.count, seconds)
        figures |= {
            "nodes and coordinator: cores": figures["nodes: cores"] + figures["coordinator: cores"],
            "acknowledged events per second": traffic.count / seconds,
            **percentiles("from a batch to its acknowledgement", np.concatenate([producer.latencies for producer in producers])),
            "blocks sent again": sum(producer.retries for producer in producers),
            "buckets with a commit under load": members.nodes[0].metric("committed_buckets"),
            "events committed under load, %": members.metric("committed_rows_total") / traffic.count * 100,
            "sent per event, bytes": sum(len(batch.message) for batches in traffic.batches for batch in batches) / traffic.count,
            "all journals per event, bytes": journal_bytes,
        }
        if dashboards:
            figures |= dashboard_figures(members, dashboards, traffic, start)
        if flush:
            figures |= flush.figures() | longest_delays(dashboards, traffic, start, flush)
        figures |= storage_figures(members, 0 if options.real_time else traffic.count * 2 // 3)
        if options.commit_all:
            figures["memory per committed event and owner, bytes"] = committed_bytes(members, traffic.count)
        members.verify(traffic.views)


def cell(name: str, runs: list[dict[str, float]]) -> str:
    values = [run[name] for run in runs if not np.isnan(run.get(name, np.nan))]
    return spread(values) if values else ""


def measure_service(options: argparse.Namespace) -> None:
    # Each dashboard has a connection.
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    report(f"generating {options.rate * options.seconds:,} events")
    traffic = Traffic(options.rate, options.seconds, options.producers, options.edge)
    results: dict[Setup, list[dict[str, float]]] = {}
    for nodes, dashboards, view in itertools.product(options.nodes, options.dashboards, options.view):
        results[Setup(nodes, dashboards, view if dashboards else "")] = []
    try:
        # Setups take turns, so that a slow minute of the machine affects all of them.
        for _ in range(options.runs):
            for setup, runs in results.items():
                runs.append({})
                run_once(setup, options, traffic, runs[-1])
    finally:
        names = dict.fromkeys(name for runs in results.values() for run in runs for name in run)
        load = f"{options.rate:,} events a second for {options.seconds} s from {options.producers} producers"
        print_table(
            f"{load}, dashboards of {options.watched_sites} sites, on {machine()}.\n{REAL_TIME if options.real_time else BACKDATED}",
            ["", *map(str, results)],
            [[name, *(cell(name, runs) for runs in results.values())] for name in names],
        )
    print(f"\nVerified: a query has all {traffic.views:,} views, and each dashboard those of its site.")
