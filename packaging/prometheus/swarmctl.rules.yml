# Alerts for a swarmctl cluster. Every manager says the same of the cluster, so the greatest or least over
# managers counts, never the sum; `up` comes from Prometheus itself.
#
# Checked by `promtool check rules` and `promtool test rules swarmctl.rules.test.yml`.
groups:
  - name: swarmctl
    rules:
      - alert: SwarmctlNodeDown
        expr: min by (node, hostname) (swarmctl_node_ready) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "node {{ $labels.hostname }} does not report"
          description: "Its tasks have been started elsewhere as far as they fit. Power it on, or remove it and give up its volumes: swarmctl node rm --force {{ $labels.hostname }}"

      - alert: SwarmctlTunnelClosed
        expr: max by (hostname, peer) (swarmctl_tunnel_closed) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.hostname }} and {{ $labels.peer }} do not reach each other through the overlay network"
          description: "Containers on them cannot talk to each other. Open 4789/udp (or the cluster's data path port) between the two hosts, in both directions."

      - alert: SwarmctlNoLeader
        expr: max(swarmctl_raft_has_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "the cluster has no leader"
          description: "What runs goes on; nothing can be changed and nothing is replaced. More than half of the managers must be reachable."

      - alert: SwarmctlQuorumAtRisk
        expr: max(swarmctl_raft_members{standing="voter"}) > 1 and max(swarmctl_nodes{role="manager",state="ready"}) * 2 - max(swarmctl_raft_members{standing="voter"}) <= 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "one more manager lost, and the cluster has no leader"
          description: "Bring managers back, or promote workers (swarmctl node promote)."

      - alert: SwarmctlManagerBehind
        expr: max by (hostname) (swarmctl_raft_behind_entries) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the manager on {{ $labels.hostname }} is {{ $value }} entries of the log behind"
          description: "The cluster cannot count on it when another manager is lost. Why: swarmctl explain node {{ $labels.hostname }}"

      - alert: SwarmctlLeaderChanges
        expr: max(changes(swarmctl_raft_term[15m])) > 4
        labels:
          severity: warning
        annotations:
          summary: "the leader has changed {{ $value }} times in 15 minutes"
          description: "Managers starve (CPU, disk) or their network is bad."

      - alert: SwarmctlSlowCommits
        expr: histogram_quantile(0.99, sum by (le) (rate(swarmctl_raft_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "1 % of changes take longer than {{ $value | humanizeDuration }} to be written"
          description: "The managers' disks or their network are slow."

      - alert: SwarmctlServiceDegraded
        expr: max by (service) (swarmctl_service_tasks_running) < max by (service) (swarmctl_service_tasks_desired) and max by (service) (swarmctl_service_update_running) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "service {{ $labels.service }} has fewer tasks running than it should"
          description: "Why: swarmctl explain service {{ $labels.service }}"

      - alert: SwarmctlServiceUnplaced
        expr: max by (service) (swarmctl_service_tasks_unplaced) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} tasks of {{ $labels.service }} fit no node"
          description: "Why: swarmctl explain service {{ $labels.service }}"

      - alert: SwarmctlCrashLoop
        expr: max by (service) (max_over_time(swarmctl_service_tasks_failing[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} tasks of {{ $labels.service }} fail again and again"
          description: "Look: swarmctl service ps {{ $labels.service }}; swarmctl logs {{ $labels.service }}"

      - alert: SwarmctlUpdatePaused
        expr: max by (service) (swarmctl_service_update_paused) > 0
        labels:
          severity: warning
        annotations:
          summary: "the update of {{ $labels.service }} has stopped because of failures"
          description: "Mend it and update again, or: swarmctl service rollback {{ $labels.service }}"

      - alert: SwarmctlIncident
        expr: max by (name, check) (swarmctl_incident_start_timestamp_seconds) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has a lasting problem: {{ $labels.check }}"
          description: "See its figures: swarmctl status"

      - alert: SwarmctlScheduleFailing
        expr: max by (service) (swarmctl_schedule_failing) > 0
        labels:
          severity: warning
        annotations:
          summary: "scheduled runs of {{ $labels.service }} fail, hang or are skipped"
          description: "See why: swarmctl explain {{ $labels.service }}"

      - alert: SwarmctlIngressFailures
        expr: sum by (service) (rate(swarmctl_ingress_failures_total[5m])) / sum by (service) (rate(swarmctl_ingress_connections_total[5m])) > 0.01
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the connections to {{ $labels.service }} find no task"
          description: "Is it healthy? swarmctl service ps {{ $labels.service }}"

      - alert: SwarmctlEngineDown
        expr: swarmctl_engine_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the Docker Engine of {{ $labels.instance }} does not answer"
          description: "Containers go on; nothing can be started or stopped there."

      - alert: SwarmctlSessionLost
        expr: swarmctl_session_connected == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the agent of {{ $labels.instance }} has no session with a leading manager"
          description: "It goes on by its last orders. Can it reach the managers' port 2377?"

      - alert: SwarmctlNotScraped
        expr: up{job="swarmctl"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: "Is its agent running, and is metrics-addr set in /etc/swarmctl/agent.toml?"
