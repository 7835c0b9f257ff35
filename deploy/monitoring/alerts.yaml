# Prometheus alert rules for the metrics on --metrics-addr. `job="cluster"` is the scrape job in prometheus.yaml.
groups:
  - name: cluster
    rules:
      - alert: ClusterDaemonSilent
        expr: up{job="cluster"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The daemon on {{ $labels.instance }} is not responding"
          description: "Its containers keep running, but cannot be managed. Run: cluster node ls"

      - alert: ClusterWithoutLeader
        expr: max(cluster_raft_leader_known) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no leader"
          description: "Containers keep running, but no changes can be made and failed tasks are not replaced. See docs/recovery.md"

      - alert: ClusterManagerMissing
        expr: max(cluster_raft_voters_present) < max(cluster_raft_voters)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Only {{ $value }} of the managers are reachable"
          description: "The cluster keeps working as long as it has a quorum. Run: cluster node ls"

      - alert: ClusterNodeDown
        expr: max(cluster_manager_lost_nodes) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are down"
          description: "Their tasks are rescheduled on nodes with free capacity. Run: cluster node ls"

      - alert: ClusterServiceDegraded
        expr: 0 < max by (service) (cluster_service_serving_tasks) < max by (service) (cluster_service_desired_tasks) unless on (service) (cluster_job_failed or cluster_service_updating == 1)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} has only {{ $value }} serving tasks, fewer than desired"
          description: "For the cause, run: cluster why {{ $labels.service }}"

      - alert: ClusterServiceDown
        expr: max by (service) (cluster_service_serving_tasks) == 0 and max by (service) (cluster_service_desired_tasks) > 0 unless on (service) (cluster_job_failed or cluster_service_updating == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.service }} has no serving tasks"
          description: "For the cause, run: cluster why {{ $labels.service }}"

      - alert: ClusterJobFailed
        expr: max by (service) (cluster_job_failed) == 1
        labels: { severity: warning }
        annotations:
          summary: "The job {{ $labels.service }} failed"
          description: "For the cause, run: cluster why {{ $labels.service }}"

      - alert: ClusterUpdatePaused
        expr: max(cluster_manager_services{state="paused"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} updates are paused"
          description: "Continue with `cluster rollout resume`, or roll back with `cluster service rollback`"

      - alert: ClusterTasksRestart
        expr: sum by (instance) (increase(cluster_agent_tasks_started_total[10m])) > 20 and on () max(cluster_manager_tasks{state="failed"}) > 2
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} started {{ $value | humanize }} tasks within 10 minutes"
          description: "A task is probably in a restart loop. Run: cluster node ps"

      - alert: ClusterNodeWithoutSession
        expr: cluster_agent_session_open == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no session with a manager"
          description: "For the cause, run on that host: cluster status"

      - alert: ClusterCertificateEnds
        expr: cluster_agent_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Automatic renewal is overdue. Check the daemon's log for the cause"

      - alert: ClusterStorageFull
        expr: cluster_node_storage_used_bytes / cluster_node_storage_size_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "Unused images are removed automatically. Check what else is using the disk"

      - alert: ClusterRaftDiskFull
        expr: cluster_raft_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The manager on {{ $labels.instance }} rejects writes because its disk is full"
          description: "Free some space on the file system of the daemon's data directory"

      - alert: ClusterNetworkTrouble
        expr: cluster_agent_network_healthy == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The container network on {{ $labels.instance }} is unhealthy"
          description: "For the cause, run: cluster node inspect"

      - alert: ClusterRouteCertificateEnds
        expr: max by (name) (cluster_manager_route_certificate_expiry_timestamp_seconds) - time() < 2 * 86400
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} has no certificate, or its certificate expires within two days"
          description: "For the cause, run: cluster certificate ls"

      - alert: ClusterBackupFailing
        expr: max by (target, repository, operation) (cluster_backup_consecutive_failures{operation!="restore"}) > 1
        labels: { severity: warning }
        annotations:
          summary: "The operation {{ $labels.operation }} keeps failing for {{ $labels.repository }} in {{ $labels.target }}"
          description: "For the cause, run: cluster status"

      - alert: ClusterBackupOverdue
        expr: max by (target, repository) (cluster_backup_overdue) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.repository }} has missed two backups to {{ $labels.target }}"
          description: "For the cause, run: cluster status"
