# Tests of alerts.yml: each alert fires when it should, and none when all is well.
rule_files: [alerts.yml]
evaluation_interval: 30s

tests:
  - name: nothing fires in a cluster that is well
    interval: 30s
    input_series:
      - { series: 'up{job="tidemark-nodes",instance="node1:7100"}', values: "1x60" }
      - { series: 'process_open_fds{instance="node1:7100"}', values: "300x60" }
      - { series: 'process_max_fds{instance="node1:7100"}', values: "1024x60" }
      - { series: 'tidemark_build_info{instance="node1:7100",version="1"}', values: "1x60" }
      - { series: 'tidemark_build_info{instance="node2:7100",version="1"}', values: "1x60" }
    alert_rule_test:
      - { eval_time: 20m, alertname: TidemarkDown }
      - { eval_time: 20m, alertname: TidemarkFilesShort }
      - { eval_time: 20m, alertname: TidemarkVersionsMixed }

  - name: a member that is not scraped for two minutes
    interval: 30s
    input_series:
      - { series: 'up{job="tidemark-nodes",instance="node1:7100"}', values: "1x4 0x60" }
    alert_rule_test:
      - { eval_time: 3m, alertname: TidemarkDown }
      - eval_time: 20m
        alertname: TidemarkDown
        exp_alerts:
          - exp_labels: { severity: page, job: tidemark-nodes, instance: "node1:7100" }
            exp_annotations:
              summary: "node1:7100 (tidemark-nodes) cannot be scraped."
              description: "The member is down, or it and Prometheus reject each other's certificate or token. Check whether the member runs."
              runbook: "docs/runbook.md#tidemarkdown"

  - name: connections that nobody closes
    interval: 30s
    input_series:
      - { series: 'process_open_fds{instance="node1:7100"}', values: "900x60" }
      - { series: 'tidemark_build_info{instance="node1:7100",version="1"}', values: "1x60" }
      - { series: 'process_max_fds{instance="node1:7100"}', values: "1024x60" }
    alert_rule_test:
      - { eval_time: 4m, alertname: TidemarkFilesShort }
      - eval_time: 20m
        alertname: TidemarkFilesShort
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "node1:7100" }
            exp_annotations:
              summary: "node1:7100 has nearly reached its limit of open files and sockets."
              description: "At the limit, new connections wait. Raise the limit (LimitNOFILE), or find the clients that open many connections."
              runbook: "docs/runbook.md#tidemarkfilesshort"

  - name: another program on the same machine is in trouble
    interval: 30s
    input_series:
      - { series: 'tidemark_build_info{job="tidemark-nodes",instance="host1",version="1"}', values: "1x60" }
      - { series: 'process_open_fds{job="postgres",instance="host1"}', values: "900x60" }
      - { series: 'process_max_fds{job="postgres",instance="host1"}', values: "1024x60" }
      - { series: 'up{job="redis",instance="host1"}', values: "0x60" }
    alert_rule_test:
      - { eval_time: 20m, alertname: TidemarkFilesShort }
      - { eval_time: 20m, alertname: TidemarkDown }

  - name: an upgrade that stopped half way
    interval: 5m
    input_series:
      - { series: 'tidemark_build_info{instance="node1:7100",version="1"}', values: "1x100" }
      - { series: 'tidemark_build_info{instance="node2:7100",version="2"}', values: "1x100" }
    alert_rule_test:
      - { eval_time: 5h, alertname: TidemarkVersionsMixed }
      - eval_time: 7h
        alertname: TidemarkVersionsMixed
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "Members have been running several versions for six hours."
              description: "An upgrade is incomplete. Finish it."
              runbook: "docs/runbook.md#tidemarkversionsmixed"

  - name: a coordinator that is no longer scraped
    interval: 30s
    input_series:
      - { series: 'tidemark_condition{condition="no-nodes"}', values: "0x20 stale" }
    alert_rule_test:
      - { eval_time: 14m, alertname: TidemarkNotJudged }
      - eval_time: 17m
        alertname: TidemarkNotJudged
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: No coordinator reports the health of the cluster, so the other alerts cannot fire.
              description: Scrape the HTTP port of a coordinator, also with `node --single`.
              runbook: docs/runbook.md#tidemarknotjudged

  # Made from the table of conditions by `TIDEMARK_WRITE=1 cargo test -p tidemark-tests --test all generated`. Do not edit below.

  - name: TidemarkNodeMissing
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="node-read-only",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="node-read-only",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 21m, alertname: TidemarkNodeMissing }
      - eval_time: 22m
        alertname: TidemarkNodeMissing
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: A node has failed without leaving."
              description: "Start it again with its name and its data folder. If its disk is lost, start an empty node with its name."
              runbook: docs/runbook.md#tidemarknodemissing

  - name: TidemarkMemberFlaps
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="node-flaps",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="node-flaps",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkMemberFlaps }
      - eval_time: 20m
        alertname: TidemarkMemberFlaps
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A node was declared failed and returned more than three times in an hour."
              description: "Look for pauses of the node, a lack of CPU time, or lost datagrams. Its shards move each time."
              runbook: docs/runbook.md#tidemarkmemberflaps

  - name: TidemarkGossipRefused
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="strangers",node="n1",instance="a"}', values: "0x19 1x20" }
      - { series: 'tidemark_condition{condition="strangers",node="n1",instance="b"}', values: "0x19 1x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: TidemarkGossipRefused }
      - eval_time: 30m
        alertname: TidemarkGossipRefused
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A node drops gossip with another key, other settings or another version, or many repeated datagrams."
              description: "Give all members the same release, --cluster-key, --cluster and schema, or keep others away from this port."
              runbook: docs/runbook.md#tidemarkgossiprefused

  - name: TidemarkPeersFail
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="peers-fail",node="n1",instance="a"}', values: "0x19 1x20" }
      - { series: 'tidemark_condition{condition="peers-fail",node="n1",instance="b"}', values: "0x19 1x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: TidemarkPeersFail }
      - eval_time: 30m
        alertname: TidemarkPeersFail
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: More than six calls of a node to other nodes fail per minute."
              description: "Check that the nodes reach each other, and that none hangs or has an expired certificate."
              runbook: docs/runbook.md#tidemarkpeersfail

  - name: TidemarkCertificateEnds
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="certificate-ends",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="certificate-ends",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkCertificateEnds }
      - eval_time: 20m
        alertname: TidemarkCertificateEnds
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: The certificate of a node ends within 14 days."
              description: "Renew it: members read the new files without a restart."
              runbook: docs/runbook.md#tidemarkcertificateends

  - name: TidemarkShardsNotReady
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="recovering",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="recovering",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: TidemarkShardsNotReady }
      - eval_time: 30m
        alertname: TidemarkShardsNotReady
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A node does not answer for all shards that it owns."
              description: "Other owners answer until it has compared its blocks with them. If it stays so, look at its log."
              runbook: docs/runbook.md#tidemarkshardsnotready

  - name: TidemarkRepairBehind
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="repair-behind",node="n1",instance="a"}', values: "0x19 1x20" }
      - { series: 'tidemark_condition{condition="repair-behind",node="n1",instance="b"}', values: "0x19 1x20" }
    alert_rule_test:
      - { eval_time: 34m, alertname: TidemarkRepairBehind }
      - eval_time: 35m
        alertname: TidemarkRepairBehind
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A node lacks blocks that others have."
              description: "It pulls them. If it stays behind, check whether the node is slow, or calls between nodes fail."
              runbook: docs/runbook.md#tidemarkrepairbehind

  - name: TidemarkShardRestarts
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="shards-down",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="shards-down",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkShardRestarts }
      - eval_time: 20m
        alertname: TidemarkShardRestarts
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Shards of a node have failed more than three times in an hour."
              description: "The log has the cause: report it. While a shard restarts, other owners answer for it."
              runbook: docs/runbook.md#tidemarkshardrestarts

  - name: TidemarkBlockQuarantined
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="block-quarantined",node="n1",instance="a"}', values: "2x19 3x20" }
      - { series: 'tidemark_condition{condition="block-quarantined",node="n1",instance="b"}', values: "2x19 3x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkBlockQuarantined }
      - eval_time: 20m
        alertname: TidemarkBlockQuarantined
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: A shard has failed on a block within the last hour."
              description: "The log names the block. Report it."
              runbook: docs/runbook.md#tidemarkblockquarantined

  - name: TidemarkEdgeSilent
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="edge-silent",node="n1",instance="a"}', values: "2x19 3x20" }
      - { series: 'tidemark_condition{condition="edge-silent",node="n1",instance="b"}', values: "2x19 3x20" }
    alert_rule_test:
      - { eval_time: 21m, alertname: TidemarkEdgeSilent }
      - eval_time: 22m
        alertname: TidemarkEdgeSilent
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: An edge has not reported for 15 s. Critical if it has failed, and no other one reports."
              description: "Start each such edge with its spool, or check its token and its way to the nodes. An edge that is gone for good leaves the list after an hour, the last one after a day."
              runbook: docs/runbook.md#tidemarkedgesilent

  - name: TidemarkPostsUnavailable
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="posts-unavailable",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="posts-unavailable",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 24m, alertname: TidemarkPostsUnavailable }
      - eval_time: 25m
        alertname: TidemarkPostsUnavailable
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: A coordinator cannot deliver over 1 % of the posts of events."
              description: "Check whether nodes are ready, and whether they have reached a limit. Senders that do not retry lose events."
              runbook: docs/runbook.md#tidemarkpostsunavailable

  - name: TidemarkEventsRefused
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="events-refused",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="events-refused",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 24m, alertname: TidemarkEventsRefused }
      - eval_time: 25m
        alertname: TidemarkEventsRefused
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Over 1 % of the events are in refused batches."
              description: "The cluster lacks memory, disk space or owners, or batches are malformed: see tidemark_batches_refused_total."
              runbook: docs/runbook.md#tidemarkeventsrefused

  - name: TidemarkEventsRejected
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="events-rejected",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="events-rejected",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 24m, alertname: TidemarkEventsRejected }
      - eval_time: 25m
        alertname: TidemarkEventsRejected
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Over 1 % of the events are rejected."
              description: "`tidemark events --site '*' --refused --since 1h` lists them with their reasons: correct the sender or the setting."
              runbook: docs/runbook.md#tidemarkeventsrejected

  - name: TidemarkJournalRefuses
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="journal-full",node="n1",instance="a"}', values: "2x19 3x20" }
      - { series: 'tidemark_condition{condition="journal-full",node="n1",instance="b"}', values: "2x19 3x20" }
    alert_rule_test:
      - { eval_time: 20m, alertname: TidemarkJournalRefuses }
      - eval_time: 21m
        alertname: TidemarkJournalRefuses
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: The journal of a node accepts no events."
              description: "Free space on the disk or raise --journal-limit, and find out why commits do not free space (store, log)."
              runbook: docs/runbook.md#tidemarkjournalrefuses

  - name: TidemarkJournalSlow
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="journal-slow",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="journal-slow",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 21m, alertname: TidemarkJournalSlow }
      - eval_time: 22m
        alertname: TidemarkJournalSlow
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Blocks wait over 1 s for the disk."
              description: "Check for other programs that use the disk, and for disk errors."
              runbook: docs/runbook.md#tidemarkjournalslow

  - name: TidemarkBlocksLost
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="blocks-lost",node="n1",instance="a"}', values: "2x19 3x20" }
      - { series: 'tidemark_condition{condition="blocks-lost",node="n1",instance="b"}', values: "2x19 3x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkBlocksLost }
      - eval_time: 20m
        alertname: TidemarkBlocksLost
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: A journal could not read acknowledged blocks within the last hour."
              description: "The disk is damaged: replace it. Keep the other owners running, because they send the blocks again."
              runbook: docs/runbook.md#tidemarkblockslost

  - name: TidemarkBucketNotFlushed
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="journal-not-trimmed",node="n1",instance="a"}', values: "2x19 3x20" }
      - { series: 'tidemark_condition{condition="journal-not-trimmed",node="n1",instance="b"}', values: "2x19 3x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkBucketNotFlushed }
      - eval_time: 20m
        alertname: TidemarkBucketNotFlushed
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: A bucket has been due for a flush for over 2 minutes. Critical over 10 minutes."
              description: "Its events are safe in the journal, but the journal grows. Check the store, and the node's log."
              runbook: docs/runbook.md#tidemarkbucketnotflushed

  - name: TidemarkStoreFailing
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="store-away",node="n1",instance="a"}', values: "0x19 1x20" }
      - { series: 'tidemark_condition{condition="store-away",node="n1",instance="b"}', values: "0x19 1x20" }
    alert_rule_test:
      - { eval_time: 34m, alertname: TidemarkStoreFailing }
      - eval_time: 35m
        alertname: TidemarkStoreFailing
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Calls to the object store have failed in the last minute."
              description: "They are retried, and the log has the errors. No event is lost, but journals grow, and answers may lack history."
              runbook: docs/runbook.md#tidemarkstorefailing

  - name: TidemarkBucketDiffers
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="bucket-differs",node="n1",instance="a"}', values: "2x19 3x20" }
      - { series: 'tidemark_condition{condition="bucket-differs",node="n1",instance="b"}', values: "2x19 3x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkBucketDiffers }
      - eval_time: 20m
        alertname: TidemarkBucketDiffers
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: A committed bucket differs from its events. Critical for an hour, then a warning until a restart."
              description: "The log names the bucket, `tidemark verify` shows the difference, and `tidemark rebuild` writes the bucket again."
              runbook: docs/runbook.md#tidemarkbucketdiffers

  - name: TidemarkMergeOverdue
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="merge-overdue",node="n1",instance="a"}', values: "1x19 2x30" }
      - { series: 'tidemark_condition{condition="merge-overdue",node="n1",instance="b"}', values: "1x19 2x30" }
    alert_rule_test:
      - { eval_time: 49m, alertname: TidemarkMergeOverdue }
      - eval_time: 50m
        alertname: TidemarkMergeOverdue
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A merge has been due for over six hours."
              description: "Queries get slower meanwhile. Look in the nodes' logs for damaged files, and check that they have CPU time and memory left."
              runbook: docs/runbook.md#tidemarkmergeoverdue

  - name: TidemarkNotVerified
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="not-verified",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="not-verified",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkNotVerified }
      - eval_time: 20m
        alertname: TidemarkNotVerified
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A commit has waited over six hours to be verified."
              description: "Check in the log that its raw events can be read, and that the node has CPU time left."
              runbook: docs/runbook.md#tidemarknotverified

  - name: TidemarkRegionBehind
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="region-behind",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="region-behind",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 21m, alertname: TidemarkRegionBehind }
      - eval_time: 22m
        alertname: TidemarkRegionBehind
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: A node may lack events of another region."
              description: "Restore that region or the link to it, or wait for the copy. If the lag grows, raise --region-bandwidth there. Orders wait while it is unreachable, unless you give it up with `tidemark members --forget`."
              runbook: docs/runbook.md#tidemarkregionbehind

  - name: TidemarkRegionsDiffer
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="regions-differ",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="regions-differ",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkRegionsDiffer }
      - eval_time: 20m
        alertname: TidemarkRegionsDiffer
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Two regions have counted different numbers of a site's events in a bucket of the last two days."
              description: "The coordinator's log has all differences. `tidemark compare` of both coordinators shows the events."
              runbook: docs/runbook.md#tidemarkregionsdiffer

  - name: TidemarkMemoryFull
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="memory-near-limit",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="memory-near-limit",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: TidemarkMemoryFull }
      - eval_time: 30m
        alertname: TidemarkMemoryFull
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A node uses 90 % of `--memory-budget`."
              description: "Raise --memory-budget, add nodes, or use fewer dimensions. From 15/16 of the budget on, senders have to wait."
              runbook: docs/runbook.md#tidemarkmemoryfull

  - name: TidemarkEdgeEvicts
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="edge-evicts",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="edge-evicts",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkEdgeEvicts }
      - eval_time: 20m
        alertname: TidemarkEdgeEvicts
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: An edge has evicted open visits or the ids of recent posts within the last hour."
              description: "Visits are split, and retries may count twice. Raise --memory-budget of the edge whose log warns."
              runbook: docs/runbook.md#tidemarkedgeevicts

  - name: TidemarkDiskFilling
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="disk-filling",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="disk-filling",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: TidemarkDiskFilling }
      - eval_time: 30m
        alertname: TidemarkDiskFilling
        exp_alerts:
          - exp_labels: { severity: page, node: n1 }
            exp_annotations:
              summary: "n1: The journal's disk will be full within four hours at the rate of the last hour."
              description: "The journal grows while the store is unreachable, or other files fill the disk. Free space, or repair the store."
              runbook: docs/runbook.md#tidemarkdiskfilling

  - name: TidemarkAnswersPartial
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="partial-answers",node="n1",instance="a"}', values: "0x19 1x20" }
      - { series: 'tidemark_condition{condition="partial-answers",node="n1",instance="b"}', values: "0x19 1x20" }
    alert_rule_test:
      - { eval_time: 24m, alertname: TidemarkAnswersPartial }
      - eval_time: 25m
        alertname: TidemarkAnswersPartial
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Over 1 % of the last minute's answers were partial."
              description: "Each answer names the missing shards. Start the nodes that are named, or solve their problems."
              runbook: docs/runbook.md#tidemarkanswerspartial

  - name: TidemarkQueriesFailed
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="queries-failed",node="n1",instance="a"}', values: "1x19 2x20" }
      - { series: 'tidemark_condition{condition="queries-failed",node="n1",instance="b"}', values: "1x19 2x20" }
    alert_rule_test:
      - { eval_time: 19m, alertname: TidemarkQueriesFailed }
      - eval_time: 20m
        alertname: TidemarkQueriesFailed
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Queries have failed in the last minute because of a defect."
              description: "The coordinator's log has the error. Report it."
              runbook: docs/runbook.md#tidemarkqueriesfailed

  - name: TidemarkQueriesSlow
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="queries-slow",node="n1",instance="a"}', values: "0x19 1x20" }
      - { series: 'tidemark_condition{condition="queries-slow",node="n1",instance="b"}', values: "0x19 1x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: TidemarkQueriesSlow }
      - eval_time: 30m
        alertname: TidemarkQueriesSlow
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: Over 1 % of the last minute's queries took longer than a second."
              description: "Check whether nodes lack CPU time or memory, or whether queries read a long history."
              runbook: docs/runbook.md#tidemarkqueriesslow

  - name: TidemarkWatchersRefused
    interval: 1m
    input_series:
      - { series: 'tidemark_condition{condition="watchers-refused",node="n1",instance="a"}', values: "0x19 1x20" }
      - { series: 'tidemark_condition{condition="watchers-refused",node="n1",instance="b"}', values: "0x19 1x20" }
    alert_rule_test:
      - { eval_time: 29m, alertname: TidemarkWatchersRefused }
      - eval_time: 30m
        alertname: TidemarkWatchersRefused
        exp_alerts:
          - exp_labels: { severity: ticket, node: n1 }
            exp_annotations:
              summary: "n1: A coordinator has refused live queries in the last minute."
              description: "Raise --max-subscriptions and --max-connections, or add a coordinator. Browsers retry by themselves."
              runbook: docs/runbook.md#tidemarkwatchersrefused
