# Environment of a document's commands. The test appends the block.
set -euo pipefail

# A failed request fails the block.
curl() { command curl --fail-with-body "$@"; }

# Waits for a condition, for at most PATIENCE seconds.
until_true() {
  local deadline=$((SECONDS + PATIENCE))
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || { echo "waited too long for: $*"; return 1; }
    sleep 0.05
  done
}

# Starts a command that a reader leaves running, and returns when it serves. The test ends it later; a file then has its exit code.
serve() {
  local words=$1 log
  shift
  # This setting is for nodes that answer queries.
  [ "$words" != "the node serves" ] || set -- env -u TIDEMARK_HTTP "$@"
  log=$(mktemp "$LOGS/$$.XXXXXX.log")
  (trap : TERM; status=0; "$@" || status=$?; echo "$status" >"$log.code") >"$log" 2>&1 </dev/null &
  serves() { [ -e "$log.code" ] || grep -q -- "$words" "$log"; }
  until_true serves
  if [ -e "$log.code" ]; then cat "$log"; echo "ended by itself: $*"; return 1; fi
  case $words in *coordinator* | *--at*) until_true command curl -sf -o "$log.ready" "http://$TIDEMARK_HTTP/readyz" ;; esac
}

# Runs a command that a reader ends with Ctrl-C, until it has printed something.
look() {
  local shown status=0
  shown=$(mktemp "$LOGS/$$.XXXXXX.shown")
  "$@" >"$shown" </dev/null &
  shows() { [ -s "$shown" ] || ! kill -0 $!; }
  until_true shows
  kill -INT $! || true
  wait $! || status=$?
  cat "$shown"
  [ -s "$shown" ] && [ "$status" -eq 0 ]
}

# Sends an event of an hour ago, and waits until it is committed.
some_history() {
  local time
  time=$(date -u -d '1 hour ago' +%Y-%m-%dT%H:%M:%SZ)
  curl -s "$TIDEMARK_HTTP/v1/events" -d "{\"site\":\"example.com\",\"url\":\"/\",\"visitor\":\"you\",\"time\":\"$time\"}"
  committed() { [ -n "$(target/debug/tidemark segments --from -24h)" ]; }
  until_true committed
}
