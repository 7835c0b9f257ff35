# Alert rules for Prometheus, over what every daemon says on --metrics-addr. `job="cluster"` is the name of the scrape job: see prometheus.yaml.
groups:
  - name: cluster
    rules:
      - alert: ClusterDaemonSilent
        expr: up{job="cluster"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The daemon on {{ $labels.instance }} does not answer"
          description: "Its containers run on, but nobody can change them. See: cluster node ls"

      - alert: ClusterWithoutLeader
        expr: max(cluster_raft_leader_known) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No manager knows a leader"
          description: "Containers run on, nothing can be changed and nothing is replaced. See docs/recovery.md"

      - alert: ClusterManagerMissing
        expr: max(cluster_raft_voters_present) < max(cluster_raft_voters)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} managers answer, and more are to"
          description: "The cluster goes on while a majority is there. See: cluster node ls"

      - alert: ClusterNodeDown
        expr: max(cluster_manager_nodes{state="down"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are down"
          description: "Their tasks run elsewhere where there is room. See: cluster node ls"

      - alert: ClusterServiceDegraded
        expr: max by (service) (cluster_service_serving_tasks) < max by (service) (cluster_service_wanted_tasks)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} has {{ $value }} tasks that serve, and should have more"
          description: "See why: cluster why {{ $labels.service }}"

      - alert: ClusterServiceDown
        expr: max by (service) (cluster_service_serving_tasks) == 0 and max by (service) (cluster_service_wanted_tasks) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Nothing of {{ $labels.service }} serves"
          description: "See why: cluster why {{ $labels.service }}"

      - alert: ClusterUpdatePaused
        expr: max(cluster_manager_services{state="paused"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} updates are paused"
          description: "Go on or back: cluster rollout resume, cluster service rollback"

      - alert: ClusterTasksRestart
        expr: sum by (instance) (increase(cluster_agent_tasks_started_total[10m])) > 20
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} started {{ $value | humanize }} tasks within 10 minutes"
          description: "Something ends again and again. See: cluster node ps"

      - alert: ClusterNodeWithoutSession
        expr: cluster_agent_session_open == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no session with a manager"
          description: "Why: cluster status, on that host"

      - alert: ClusterCertificateEnds
        expr: cluster_agent_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "It should have been renewed long ago: the daemon's log says why not"

      - alert: ClusterStorageFull
        expr: cluster_node_storage_used_bytes / cluster_node_storage_size_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "Unused images go by themselves; see what else is there"

      - alert: ClusterRaftDiskFull
        expr: cluster_raft_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The manager on {{ $labels.instance }} takes no changes: its disk is full"
          description: "Make room below the daemon's data directory"

      - alert: ClusterNetworkTrouble
        expr: cluster_agent_network_healthy == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The containers' network on {{ $labels.instance }} is not as it should be"
          description: "Why: cluster node inspect"

      - alert: ClusterRouteCertificateEnds
        expr: max by (name) (cluster_manager_route_certificate_expiry_timestamp_seconds) - time() < 2 * 86400
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} has no certificate, or it ends within two days"
          description: "Why: cluster certificate ls"
