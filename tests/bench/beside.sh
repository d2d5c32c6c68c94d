#!/usr/bin/env bash
# Runs a load generator on the machine of the cluster that it measures (Linux):
#
#   tests/bench/beside.sh tidemark loadgen --rate 20000 --queries 20
#
# The generator makes events only when a core is idle (SCHED_IDLE), and its thread for queries runs at once (SCHED_RR), as if both had
# machines of their own. Use it for a few queries per second: thousands would take a core from the cluster. Subscribers wait with the events.
# Real-time priority usually needs root. Without it, everything runs with normal priority.
set -euo pipefail

# Raises the priority of threads with the name "queries", once the program has started them.
raise_queries() {
  local pid=$1 task name
  for _ in {1..500}; do
    for task in /proc/"$pid"/task/*; do
      read -r name 2>/dev/null <"$task/comm" || continue
      if [[ $name == queries ]]; then
        chrt --rr --pid 1 "${task##*/}"
        return
      fi
    done
    sleep 0.01
  done
}

if ! chrt --rr 1 true 2>/dev/null; then
  echo "warning: cannot raise priorities, so latencies include waits for a core" >&2
  exec "$@"
fi
if [[ " $* " == *" --queries "* ]]; then
  raise_queries $$ >/dev/null &
fi
exec chrt --idle 0 "$@"
