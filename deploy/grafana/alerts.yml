# Alerts that need immediate attention (severity: page) or a look within a day (severity: ticket). docs/runbook.md has a chapter for each.
#
# Coordinators judge the cluster, and export the result as tidemark_condition. The first rules are about what only Prometheus sees: all
# processes, including edges.
#
# Tested by alerts_test.yml:   promtool test rules deploy/grafana/alerts_test.yml
groups:
  - name: tidemark
    rules:
      - alert: TidemarkDown
        expr: up{job=~"tidemark.*"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} ({{ $labels.job }}) cannot be scraped."
          description: The member is down, or it and Prometheus reject each other's certificate or token. Check whether the member runs.
          runbook: docs/runbook.md#tidemarkdown

      - alert: TidemarkFilesShort
        # Other programs export these names too.
        expr: process_open_fds > 0.8 * process_max_fds and on (job, instance) tidemark_build_info
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has nearly reached its limit of open files and sockets."
          description: At the limit, new connections wait. Raise the limit (LimitNOFILE), or find the clients that open many connections.
          runbook: docs/runbook.md#tidemarkfilesshort

      - alert: TidemarkVersionsMixed
        expr: count(count by (version) (tidemark_build_info)) > 1
        for: 6h
        labels: { severity: ticket }
        annotations:
          summary: Members have been running several versions for six hours.
          description: An upgrade is incomplete. Finish it.
          runbook: docs/runbook.md#tidemarkversionsmixed

      - alert: TidemarkNotJudged
        expr: absent(tidemark_condition)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: No coordinator reports the health of the cluster, so the other alerts cannot fire.
          description: Scrape the HTTP port of a coordinator, also with `node --single`.
          runbook: docs/runbook.md#tidemarknotjudged

      # Made from the table of conditions by `TIDEMARK_WRITE=1 cargo test -p tidemark-tests --test all generated`. Do not edit below.

      - alert: TidemarkNodeMissing
        expr: max by (node) (tidemark_condition{condition=~"node-missing|node-read-only"}) >= 2
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A node has failed without leaving."
          description: "Start it again with its name and its data folder. If its disk is lost, start an empty node with its name."
          runbook: docs/runbook.md#tidemarknodemissing

      - alert: TidemarkMemberFlaps
        expr: max by (node) (tidemark_condition{condition=~"node-flaps"}) >= 2
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A node was declared failed and returned more than three times in an hour."
          description: "Look for pauses of the node, a lack of CPU time, or lost datagrams. Its shards move each time."
          runbook: docs/runbook.md#tidemarkmemberflaps

      - alert: TidemarkGossipRefused
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"strangers"}[200s])) >= 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A node drops gossip with another key, other settings or another version, or many repeated datagrams."
          description: "Give all members the same release, --cluster-key, --cluster and schema, or keep others away from this port."
          runbook: docs/runbook.md#tidemarkgossiprefused

      - alert: TidemarkPeersFail
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"peers-fail"}[200s])) >= 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}More than six calls of a node to other nodes fail per minute."
          description: "Check that the nodes reach each other, and that none hangs or has an expired certificate."
          runbook: docs/runbook.md#tidemarkpeersfail

      - alert: TidemarkCertificateEnds
        expr: max by (node) (tidemark_condition{condition=~"certificate-ends"}) >= 2
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}The certificate of a node ends within 14 days."
          description: "Renew it: members read the new files without a restart."
          runbook: docs/runbook.md#tidemarkcertificateends

      - alert: TidemarkShardsNotReady
        expr: max by (node) (tidemark_condition{condition=~"shards-not-ready|recovering"}) >= 2
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A node does not answer for all shards that it owns."
          description: "Other owners answer until it has compared its blocks with them. If it stays so, look at its log."
          runbook: docs/runbook.md#tidemarkshardsnotready

      - alert: TidemarkRepairBehind
        expr: max by (node) (tidemark_condition{condition=~"repair-behind"}) >= 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A node lacks blocks that others have."
          description: "It pulls them. If it stays behind, check whether the node is slow, or calls between nodes fail."
          runbook: docs/runbook.md#tidemarkrepairbehind

      - alert: TidemarkShardRestarts
        expr: max by (node) (tidemark_condition{condition=~"shards-restart|shards-down"}) >= 2
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Shards of a node have failed more than three times in an hour."
          description: "The log has the cause: report it. While a shard restarts, other owners answer for it."
          runbook: docs/runbook.md#tidemarkshardrestarts

      - alert: TidemarkBlockQuarantined
        expr: max by (node) (tidemark_condition{condition=~"block-quarantined"}) >= 3
        for: 0m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A shard has failed on a block within the last hour."
          description: "The log names the block. Report it."
          runbook: docs/runbook.md#tidemarkblockquarantined

      - alert: TidemarkEdgeSilent
        expr: max by (node) (tidemark_condition{condition=~"edge-silent"}) >= 3
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}An edge has not reported for 15 s. Critical if it has failed, and no other one reports."
          description: "Start each such edge with its spool, or check its token and its way to the nodes. An edge that is gone for good leaves the list after an hour, the last one after a day."
          runbook: docs/runbook.md#tidemarkedgesilent

      - alert: TidemarkPostsUnavailable
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"posts-unavailable"}[100s])) >= 2
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A coordinator cannot deliver over 1 % of the posts of events."
          description: "Check whether nodes are ready, and whether they have reached a limit. Senders that do not retry lose events."
          runbook: docs/runbook.md#tidemarkpostsunavailable

      - alert: TidemarkEventsRefused
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"events-refused"}[100s])) >= 2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Over 1 % of the events are in refused batches."
          description: "The cluster lacks memory, disk space or owners, or batches are malformed: see tidemark_batches_refused_total."
          runbook: docs/runbook.md#tidemarkeventsrefused

      - alert: TidemarkEventsRejected
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"events-rejected"}[100s])) >= 2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Over 1 % of the events are rejected."
          description: "`tidemark events --site '*' --refused --since 1h` lists them with their reasons: correct the sender or the setting."
          runbook: docs/runbook.md#tidemarkeventsrejected

      - alert: TidemarkJournalRefuses
        expr: max by (node) (tidemark_condition{condition=~"journal-full"}) >= 3
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}The journal of a node accepts no events."
          description: "Free space on the disk or raise --journal-limit, and find out why commits do not free space (store, log)."
          runbook: docs/runbook.md#tidemarkjournalrefuses

      - alert: TidemarkJournalSlow
        expr: max by (node) (tidemark_condition{condition=~"journal-slow"}) >= 2
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Blocks wait over 1 s for the disk."
          description: "Check for other programs that use the disk, and for disk errors."
          runbook: docs/runbook.md#tidemarkjournalslow

      - alert: TidemarkBlocksLost
        expr: max by (node) (tidemark_condition{condition=~"blocks-lost"}) >= 3
        for: 0m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A journal could not read acknowledged blocks within the last hour."
          description: "The disk is damaged: replace it. Keep the other owners running, because they send the blocks again."
          runbook: docs/runbook.md#tidemarkblockslost

      - alert: TidemarkBucketNotFlushed
        expr: max by (node) (tidemark_condition{condition=~"journal-not-trimmed"}) >= 3
        for: 0m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A bucket has been due for a flush for over 2 minutes. Critical over 10 minutes."
          description: "Its events are safe in the journal, but the journal grows. Check the store, and the node's log."
          runbook: docs/runbook.md#tidemarkbucketnotflushed

      - alert: TidemarkStoreFailing
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"store-failing|store-away"}[300s])) >= 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Calls to the object store have failed in the last minute."
          description: "They are retried, and the log has the errors. No event is lost, but journals grow, and answers may lack history."
          runbook: docs/runbook.md#tidemarkstorefailing

      - alert: TidemarkBucketDiffers
        expr: max by (node) (tidemark_condition{condition=~"bucket-differs"}) >= 3
        for: 0m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A committed bucket differs from its events. Critical for an hour, then a warning until a restart."
          description: "The log names the bucket, `tidemark verify` shows the difference, and `tidemark rebuild` writes the bucket again."
          runbook: docs/runbook.md#tidemarkbucketdiffers

      - alert: TidemarkMergeOverdue
        expr: max by (node) (tidemark_condition{condition=~"merge-overdue"}) >= 2
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A merge has been due for over six hours."
          description: "Queries get slower meanwhile. Look in the nodes' logs for damaged files, and check that they have CPU time and memory left."
          runbook: docs/runbook.md#tidemarkmergeoverdue

      - alert: TidemarkNotVerified
        expr: max by (node) (tidemark_condition{condition=~"not-verified"}) >= 2
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A commit has waited over six hours to be verified."
          description: "Check in the log that its raw events can be read, and that the node has CPU time left."
          runbook: docs/runbook.md#tidemarknotverified

      - alert: TidemarkRegionBehind
        expr: max by (node) (tidemark_condition{condition=~"region-behind"}) >= 2
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A node may lack events of another region."
          description: "Restore that region or the link to it, or wait for the copy. If the lag grows, raise --region-bandwidth there. Orders wait while it is unreachable, unless you give it up with `tidemark members --forget`."
          runbook: docs/runbook.md#tidemarkregionbehind

      - alert: TidemarkRegionsDiffer
        expr: max by (node) (tidemark_condition{condition=~"regions-differ"}) >= 2
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Two regions have counted different numbers of a site's events in a bucket of the last two days."
          description: "The coordinator's log has all differences. `tidemark compare` of both coordinators shows the events."
          runbook: docs/runbook.md#tidemarkregionsdiffer

      - alert: TidemarkMemoryFull
        expr: max by (node) (tidemark_condition{condition=~"memory-near-limit"}) >= 2
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A node uses 90 % of `--memory-budget`."
          description: "Raise --memory-budget, add nodes, or use fewer dimensions. From 15/16 of the budget on, senders have to wait."
          runbook: docs/runbook.md#tidemarkmemoryfull

      - alert: TidemarkEdgeEvicts
        expr: max by (node) (tidemark_condition{condition=~"edge-evicts"}) >= 2
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}An edge has evicted open visits or the ids of recent posts within the last hour."
          description: "Visits are split, and retries may count twice. Raise --memory-budget of the edge whose log warns."
          runbook: docs/runbook.md#tidemarkedgeevicts

      - alert: TidemarkDiskFilling
        expr: max by (node) (tidemark_condition{condition=~"disk-filling"}) >= 2
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}The journal's disk will be full within four hours at the rate of the last hour."
          description: "The journal grows while the store is unreachable, or other files fill the disk. Free space, or repair the store."
          runbook: docs/runbook.md#tidemarkdiskfilling

      - alert: TidemarkAnswersPartial
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"partial-answers"}[100s])) >= 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Over 1 % of the last minute's answers were partial."
          description: "Each answer names the missing shards. Start the nodes that are named, or solve their problems."
          runbook: docs/runbook.md#tidemarkanswerspartial

      - alert: TidemarkQueriesFailed
        expr: max by (node) (tidemark_condition{condition=~"queries-failed"}) >= 2
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Queries have failed in the last minute because of a defect."
          description: "The coordinator's log has the error. Report it."
          runbook: docs/runbook.md#tidemarkqueriesfailed

      - alert: TidemarkQueriesSlow
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"queries-slow"}[200s])) >= 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}Over 1 % of the last minute's queries took longer than a second."
          description: "Check whether nodes lack CPU time or memory, or whether queries read a long history."
          runbook: docs/runbook.md#tidemarkqueriesslow

      - alert: TidemarkWatchersRefused
        expr: max by (node) (max_over_time(tidemark_condition{condition=~"watchers-refused"}[200s])) >= 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.node }}{{ . }}: {{ end }}A coordinator has refused live queries in the last minute."
          description: "Raise --max-subscriptions and --max-connections, or add a coordinator. Browsers retry by themselves."
          runbook: docs/runbook.md#tidemarkwatchersrefused
