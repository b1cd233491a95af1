# Prometheus alerting rules for quorate. docs/metrics.md describes the metrics. Each runbook_url links
# to the manual, and quorate.rules.test.yaml has a test case for each alert.
#
# The rules expect one job per cluster, containing all of its nodes:
#
#   scrape_configs:
#     - job_name: quorate
#       scrape_interval: 5s
#       static_configs: [{targets: ["n1:7951", "n2:7951", "n3:7951"]}]
groups:
  - name: quorate
    rules:
      # A node without quorum, in a cluster in which another node has quorum. Its view of the cluster
      # is outdated. If no node has quorum, no node is isolated, and every report counts.
      - record: quorate:isolated
        expr: quorate_quorum == 0 and on (job) quorate_quorum == 1

      # The findings of the nodes that are not isolated.
      - record: quorate:current_findings
        expr: quorate_findings > 0 unless on (job, instance) quorate:isolated

      # A cluster whose majority includes a node that Prometheus does not scrape. That node may be
      # the owner or the leader, so only the findings of the others show whether there is one.
      - record: quorate:partly_scraped
        expr: >-
          max by (job) (sum by (job, instance) (quorate_member_alive) and on (job, instance) quorate_quorum == 1)
          > count by (job) (quorate_quorum == 1)

      # The second line leaves out a deleted group that only an isolated node still lists.
      - alert: QuorateVIPUnheld
        expr: >-
          sum by (job, vip) (quorate_vip_active) == 0
          and on (job, vip) (quorate_vip_active unless on (job, instance) quorate:isolated)
          unless on (job) (quorate:partly_scraped
          unless on (job) quorate:current_findings{id=~"group|duplicate-address|outranked|starting"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: VIP group {{ $labels.vip }} is down
          description: "No node holds the group. Run `quorate status` and `quorate explain {{ $labels.vip }}` on any node for the cause, and `quorate events` for its history."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/troubleshooting.md#the-vip-is-down

      # Any node may report that two hosts hold a VIP. The listed findings claim that a VIP is down,
      # which is refuted if every group has a node that holds it.
      - alert: QuorateOutage
        expr: >-
          max by (job, id) (
          quorate_findings{grade="unsafe"} > 0
          or quorate:current_findings{grade="outage"}
          unless (quorate:current_findings{id=~"group|check|node-silent|node-unable"}
          and on (job) min by (job) (sum by (job, vip) (quorate_vip_active)) > 0))
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Clients are not served, or two hosts may hold a VIP ({{ $labels.id }})
          description: "Run `quorate status` on any node for the finding and its fix."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/findings.md#findings

      - alert: QuorateVIPHeldTwice
        expr: sum by (job, vip) (quorate_vip_active) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: More than one node reports holding {{ $labels.vip }}
          description: "This is expected with `on_quorum_loss: hold` or `election: vrrp` during a network partition. Otherwise it is a bug; please report it."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/troubleshooting.md#two-hosts-answer-split-brain

      - alert: QuorateWithoutProof
        expr: quorate_without_proof == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} holds {{ $labels.vip }} without quorum"
          description: "The group has `on_quorum_loss: hold`, so a node on the other side of a network partition may hold the same VIPs. Restore the other nodes or the network."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/safety.md#on_quorum_loss-hold

      - alert: QuorateDown
        expr: up{job=~"quorate.*"} == 0 or quorate_up == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The quorate daemon on {{ $labels.instance }} is down or unresponsive
          description: "If another node fails, the cluster may lose quorum. Check `systemctl status quorate` on that host."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/troubleshooting.md#a-node-will-not-start-or-join

      - alert: QuorateNoQuorum
        expr: quorate_quorum == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          description: The node cannot reach a majority of voters and cannot hold VIPs. If all nodes report this, all VIPs are down.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/troubleshooting.md#no-quorum

      # At least half of the nodes that can tell must agree.
      - alert: QuorateNoneMayFail
        expr: >-
          quorate_voters_may_fail == 0
          and on (job, instance) count by (job, instance) (quorate_member_alive) > 1
          and on (job) quantile by (job) (0.5, quorate_voters_may_fail >= 0) < 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster has no fault tolerance
          description: "If one more voter fails, VIPs may go down. `quorate status` on {{ $labels.instance }} shows which voter is unreachable or blocked on TCP."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/troubleshooting.md#no-fault-tolerance

      - alert: QuorateNoLeader
        expr: >-
          sum by (job) (quorate_raft_leader) == 0
          unless on (job) (quorate:partly_scraped unless on (job) quorate:current_findings{id=~"quorum|starting"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader
          description: Owners keep their VIPs as long as a majority confirms their leases, but no group can move or fail over.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/findings.md#quorum

      - alert: QuorateNotReady
        expr: quorate_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The vote of {{ $labels.instance }} does not count
          description: A node normally becomes ready within seconds of starting. Do not restart another node until it is.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/findings.md#not-ready

      # In this alert and the next two, an isolated node counts only for the groups that it holds.
      - alert: QuorateNoLAN
        expr: >-
          max by (job, vip) (quorate_vip_no_lan
          unless on (job, instance, vip) (quorate_vip_active == 0 and on (job, instance) quorate:isolated)) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The owner of {{ $labels.vip }} gets no replies on the LAN of its VIPs
          description: Clients on that LAN may not be served, and no other node has better connectivity. Check the switch ports and VLANs of the nodes; `quorate explain {{ $labels.vip }}` lists the affected ones.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/failover.md#lan-reachability

      - alert: QuorateOwnerFailing
        expr: >-
          max by (job, vip) (quorate_vip_owner_failing
          unless on (job, instance, vip) (quorate_vip_active == 0 and on (job, instance) quorate:isolated)) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: A health check of {{ $labels.vip }} fails on its owner
          description: The VIPs are up, but clients may not be served, and no healthy node has taken over. Run `quorate status` for the health check, and `quorate explain {{ $labels.vip }}` for the state of the other nodes.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/findings.md#check

      # An isolated node also counts if a backup or fault hook has failed, which it cannot tell the others.
      - alert: QuorateHookFailed
        expr: >-
          max by (job, vip) (quorate_vip_hook_failed
          unless on (job, instance, vip) (quorate_vip_active == 0 and on (job, instance) quorate:isolated
          unless on (job, instance) quorate_findings{id="stop-hook-failed"})) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: A hook of {{ $labels.vip }} has failed
          description: After a failed active hook, clients may not be served. After a failed backup or fault hook, the service may be running on two hosts. Run `quorate status` for the node and the error, fix the cause, and run `quorate rerun {{ $labels.vip }} --node NODE`.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/hooks.md#when-a-hook-fails

      - alert: QuorateProblem
        expr: quorate_problems > 0 or quorate_vip_problem == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a problem"
          description: "Run `quorate status` on that node for details{{ with $labels.vip }} (group {{ . }}){{ end }}."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/findings.md#problem

      # QuorateProblem covers the first three of the excluded findings, and the weaker fence is a choice.
      - alert: QuorateWarning
        expr: max by (job, id) (quorate_findings{grade="warning", id!~"problem|standby|not-applied|fence"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The status has a lasting warning ({{ $labels.id }})
          description: "Run `quorate status` for the finding and its fix."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/findings.md#findings

      - alert: QuorateCertificateEnds
        expr: quorate_certificate_end_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.instance }} expires in less than a week
          description: After it expires, the node cannot connect to the others. Replace the file in tls.cert; the daemon reloads it automatically.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/security.md#tls-certificates

      - alert: QuorateFlapping
        expr: sum by (job, vip) (increase(quorate_vip_transitions_total[15m])) > 8
        labels: {severity: warning}
        annotations:
          summary: VIP group {{ $labels.vip }} is flapping
          description: "`quorate events --group {{ $labels.vip }}` shows the reason for each move."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/troubleshooting.md#the-vip-flaps

      - alert: QuorateForeignClaim
        expr: increase(quorate_foreign_claims_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Another host claims a VIP of {{ $labels.vip }}
          description: The host with MAC address {{ $labels.mac }} also uses the VIP. Find it on the switch, and remove the address from it.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/addresses.md#address-conflicts

      - alert: QuorateSlowFailover
        # The limit is 1 s for a lease of up to 500 ms, and otherwise 5 s. The lease is read from the
        # same 15 minutes as the failovers, because the node may be down by now. The buckets are
        # subtracted first, because increase() would extrapolate each of them differently.
        expr: >-
          (increase((quorate_failover_outage_seconds_bucket{le="+Inf"}
          - ignoring (le) max without (le) (quorate_failover_outage_seconds_bucket{le=~"1|1\\.0"}))[15m:5s]) > 0
          unless on (job, instance) max_over_time(quorate_lease_seconds[15m]) > 0.5)
          or increase((quorate_failover_outage_seconds_bucket{le="+Inf"}
          - ignoring (le) max without (le) (quorate_failover_outage_seconds_bucket{le=~"5|5\\.0"}))[15m:5s]) > 0
        labels: {severity: warning}
        annotations:
          summary: A failover to {{ $labels.instance }} was slow
          description: "`quorate events` shows the duration of each phase. With a before_active hook, the time includes stopping and starting the service."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/monitoring.md#phases-of-a-failover

      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(quorate_raft_write_seconds_bucket[15m]))) > 0.25
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The disk that holds data_dir on {{ $labels.instance }} is slow
          description: A failover waits for two writes to this disk. Lease renewals are not affected.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/findings.md#disk
