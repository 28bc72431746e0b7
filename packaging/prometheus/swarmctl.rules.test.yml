# `promtool test rules`: what fires, and what does not.
rule_files:
  - swarmctl.rules.yml
evaluation_interval: 10s
tests:
  - name: a node that does not report is named after thirty seconds, once, whichever managers say so
    interval: 10s
    input_series:
      - series: 'swarmctl_node_ready{instance="m1",node="n2",hostname="w2",availability="active"}'
        values: '1x5 0x20'
      - series: 'swarmctl_node_ready{instance="m1",node="n1",hostname="w1",availability="active"}'
        values: '1x25'
    alert_rule_test:
      - eval_time: 1m10s
        alertname: SwarmctlNodeDown
        exp_alerts: []
      - eval_time: 2m
        alertname: SwarmctlNodeDown
        exp_alerts:
          - exp_labels:
              severity: critical
              node: n2
              hostname: w2
            exp_annotations:
              summary: node w2 does not report
              description: "Its tasks have been started elsewhere as far as they fit. Power it on, or remove it and give up its volumes: swarmctl node rm --force w2"
  - name: a closed port between two nodes is named with both, once for each that says so
    interval: 10s
    input_series:
      - series: 'swarmctl_tunnel_closed{instance="m1",hostname="w1",peer="w2"}'
        values: '1x20'
      - series: 'swarmctl_tunnel_closed{instance="m2",hostname="w1",peer="w2"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 30s
        alertname: SwarmctlTunnelClosed
        exp_alerts: []
      - eval_time: 2m
        alertname: SwarmctlTunnelClosed
        exp_alerts:
          - exp_labels:
              severity: critical
              hostname: w1
              peer: w2
            exp_annotations:
              summary: w1 and w2 do not reach each other through the overlay network
              description: "Containers on them cannot talk to each other. Open 4789/udp (or the cluster's data path port) between the two hosts, in both directions."
  - name: a manager that catches up is no alert, one that stays behind is
    interval: 10s
    input_series:
      - series: 'swarmctl_raft_behind_entries{instance="m1",node="a",hostname="m2"}'
        values: '900 400 0x20'
      - series: 'swarmctl_raft_behind_entries{instance="m1",node="b",hostname="m3"}'
        values: '15x20'
    alert_rule_test:
      - eval_time: 30s
        alertname: SwarmctlManagerBehind
        exp_alerts: []
      - eval_time: 2m
        alertname: SwarmctlManagerBehind
        exp_alerts:
          - exp_labels:
              severity: critical
              hostname: m3
            exp_annotations:
              summary: the manager on m3 is 15 entries of the log behind
              description: "The cluster cannot count on it when another manager is lost. Why: swarmctl explain node m3"
  - name: a cluster of one manager is not at risk for that alone, one of three with two left is
    interval: 30s
    input_series:
      - series: 'swarmctl_raft_members{instance="m1",standing="voter"}'
        values: '1x10 3x20'
      - series: 'swarmctl_nodes{instance="m1",role="manager",state="ready"}'
        values: '1x10 3x10 2x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: SwarmctlQuorumAtRisk
        exp_alerts: []
      - eval_time: 9m
        alertname: SwarmctlQuorumAtRisk
        exp_alerts: []
      - eval_time: 14m
        alertname: SwarmctlQuorumAtRisk
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: one more manager lost, and the cluster has no leader
              description: Bring managers back, or promote workers (swarmctl node promote).
  - name: a service that is being updated is not degraded
    interval: 30s
    input_series:
      - series: 'swarmctl_service_tasks_desired{instance="m1",service="web"}'
        values: '3x20'
      - series: 'swarmctl_service_tasks_running{instance="m1",service="web"}'
        values: '2x20'
      - series: 'swarmctl_service_update_running{instance="m1",service="web"}'
        values: '1x10 0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: SwarmctlServiceDegraded
        exp_alerts: []
      - eval_time: 10m
        alertname: SwarmctlServiceDegraded
        exp_alerts:
          - exp_labels:
              severity: warning
              service: web
            exp_annotations:
              summary: service web has fewer tasks running than it should
              description: "Why: swarmctl explain service web"
  - name: one failure is no crash loop, a task that runs for a moment now and then is one
    interval: 15s
    input_series:
      - series: 'swarmctl_service_tasks_failing{instance="m1",service="once"}'
        values: '0x10 1x2 0x60'
      - series: 'swarmctl_service_tasks_failing{instance="m1",service="again"}'
        values: '0x10 1 1 0 1 1 1 0 1 1 1 1 1 0 1 1 1 1 1 1 0 1 1 1 1 1 1 1 1 1 1 1 1 1'
    alert_rule_test:
      - eval_time: 9m
        alertname: SwarmctlCrashLoop
        exp_alerts:
          - exp_labels:
              severity: warning
              service: again
            exp_annotations:
              summary: 1 tasks of again fail again and again
              description: "Look: swarmctl service ps again; swarmctl logs again"
