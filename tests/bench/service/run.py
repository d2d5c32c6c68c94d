"""Runs three nodes and a coordinator with producers and dashboards, verifies the counts, and prints the costs."""

import argparse
import os
import time
from collections.abc import Callable
from concurrent import futures

import numpy as np

from bench import cluster
from bench.cluster import Cluster
from bench.measure import cpu_seconds, machine, memory_bytes, number, print_table, report
from bench.peers.events import BATCH_SECONDS
from bench.peers.producer import Producer
from bench.peers.questions import STEP_SECONDS
from bench.service.dashboard import Dashboard
from bench.service.traffic import Traffic
from nodes import until

# Shards still move for a moment after all nodes are ready.
WARM_UP_SECONDS = 2
BACKDATED = """Flushes: backdated. The first two thirds of the events fill one closed bucket each, and the last third has the current time.
Late events make live queries read all data again, so this is the worst case for dashboards: compare with --real-time."""
REAL_TIME = "Flushes: by the clock. All events have the current time."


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

    def row(self, events: int, seconds: float) -> list[str]:
        cpu = sum(map(cpu_seconds, self.pids)) - self.first_cpu_seconds
        growth = self.most_bytes - self.first_bytes
        return [self.name, *map(number, [cpu / seconds, cpu / events * 1e6, self.most_bytes / 1e6, growth / events])]


def open_dashboards(members: Cluster, options: argparse.Namespace) -> list[Dashboard]:
    dashboards = []
    for at in range(options.dashboards):
        dashboards.append(Dashboard(members.coordinator.port, at % options.watched_sites))
        time.sleep(1 / options.watched_sites if at < options.watched_sites else 0.005)
    until("each dashboard has an answer", lambda: all(dashboard.shows(0) and dashboard.updates for dashboard in dashboards))
    return dashboards


def send(members: Cluster, producers: list[Producer], starts: list[float], roles: list[Role]) -> float:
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
        "live queries that read all data again, %": full_reads / max(members.metric("live_queries_total"), 1) * 100,
        **percentiles("from an event to a dashboard", np.concatenate([one.delays(start + traffic.due[one.site]) for one in dashboards])),
    }


def storage_figures(members: Cluster, committed_events: float) -> dict[str, float]:
    """Waits until this number of events is committed, and no flush is due."""
    until("the backdated events are committed", lambda: members.metric("committed_rows_total") >= committed_events)
    until("all flushes have ended", lambda: members.metric("flush_due_since_timestamp_seconds") == 0)
    stored = sum(file.stat().st_size for file in members.store.rglob("*") if file.is_file())
    return {
        "store per committed event, bytes": stored / (members.metric("committed_rows_total") or float("nan")),
        "tables in memory per event and owner, bytes": members.metric("rollup_bytes") / max(members.metric("rollup_rows"), 1),
    }


def measure_service(options: argparse.Namespace) -> None:
    report(f"generating {options.rate * options.seconds:,} events")
    traffic = Traffic(options.rate, options.seconds, options.producers)
    with cluster.start([options.program] * 3) as members:
        time.sleep(WARM_UP_SECONDS)
        dashboards = open_dashboards(members, options)
        nodes, coordinator = [node.pid for node in members.nodes], [members.coordinator.pid]
        report(f"sending for {options.seconds} s; processes: {','.join(map(str, nodes + coordinator))}")
        roles = [Role("three nodes", nodes), Role("coordinator", coordinator), Role("this benchmark", [os.getpid()])]
        start, clock = time.monotonic(), event_clock(options)
        producers = [Producer(members.nodes[0].address, batches, clock) for batches in traffic.batches]
        journal_bytes = send(members, producers, [start + offset for offset in traffic.offsets], roles)
        seconds = time.monotonic() - start
        load = f"{options.rate:,} events a second for {options.seconds} s from {options.producers} producers"
        readers = f"{options.dashboards} dashboards of {min(options.dashboards, options.watched_sites)} sites"
        print_table(
            f"{load}, {readers}, on {machine()}.\n{REAL_TIME if options.real_time else BACKDATED}",
            ["", "cores", "CPU per event, µs", "most memory, MB", "its growth per event, bytes"],
            [role.row(traffic.count, seconds) for role in roles],
        )
        figures = {
            "acknowledged events per second": traffic.count / seconds,
            **percentiles("from a batch to its acknowledgement", np.concatenate([producer.latencies for producer in producers])),
            "blocks sent again": sum(producer.retries for producer in producers),
            "buckets with a commit under load": members.nodes[0].metric("committed_buckets"),
            "events committed under load, %": members.metric("committed_rows_total") / traffic.count * 100,
            "sent per event, bytes": sum(len(batch.message) for batches in traffic.batches for batch in batches) / traffic.count,
            "all journals per event, bytes": journal_bytes,
        }
        try:
            if dashboards:
                figures |= dashboard_figures(members, dashboards, traffic, start)
            figures |= storage_figures(members, 0 if options.real_time else traffic.count * 2 // 3)
            members.verify(traffic.count)
        finally:
            # The figures of an overloaded cluster help to explain its failure.
            print_table("Latency and size:", ["", "value"], [[name, number(value)] for name, value in figures.items()])
        print(f"\nVerified: a query has all {traffic.count:,} views, and each dashboard those of its site.")
