# Alert rules for fleetd's metrics. List this file under rule_files in prometheus.yml, or copy it and change the limits.
# FleetdDown expects the scrape job to be called "fleetd".
# Every host of a group reports its rollouts, jobs and certificates, so those rules merge the hosts' series.
groups:
  - name: fleetd-apps
    rules:
      - alert: FleetAppDown
        expr: max by (group, app) (fleet_app_healthy) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.app }} is healthy on no host of group {{ $labels.group }}"
          remedy: fleetctl status {{ $labels.app }} --group {{ $labels.group }}
      - alert: FleetAppUnhealthy
        expr: fleet_app_healthy == 0 and on (group, app) max by (group, app) (fleet_app_healthy) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }} is not healthy on {{ $labels.instance }}"
          remedy: fleetctl status {{ $labels.app }} --group {{ $labels.group }}
      - alert: FleetAppRestarting
        expr: increase(fleet_app_restarts_total[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }} keeps restarting on {{ $labels.instance }}"
          remedy: fleetctl logs {{ $labels.app }} --group {{ $labels.group }}
      - alert: FleetAppNearMemoryLimit
        expr: fleet_app_memory_bytes / fleet_app_memory_limit_bytes > 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }} uses {{ $value | humanizePercentage }} of its memory limit on {{ $labels.instance }}"
          remedy: Raise run.resources.memory, or look for a leak
      - alert: FleetRolloutFailed
        expr: max by (group, app, phase) (fleet_app_rollout{phase=~"rolled-back|aborted|paused"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The newest rollout of {{ $labels.app }} is {{ $labels.phase }}"
          remedy: fleetctl status {{ $labels.app }} --group {{ $labels.group }}
      - alert: FleetJobFailed
        expr: max by (group, app, job_name) (fleet_job_failed) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Job {{ $labels.job_name }} of {{ $labels.app }} has failed"
          remedy: fleetctl jobs {{ $labels.app }} --group {{ $labels.group }}
      - alert: FleetSnapshotProblem
        expr: fleet_snapshot_problem == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The snapshots of {{ $labels.app }} on {{ $labels.instance }} are overdue or have too few copies"
          remedy: fleetctl status {{ $labels.app }}
      - alert: FleetCertificateExpiring
        expr: min by (group, app, domain) (fleet_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The certificate for {{ $labels.domain }} has less than a week left"
          remedy: fleetctl status {{ $labels.app }} --group {{ $labels.group }}
  - name: fleetd-hosts
    rules:
      - alert: FleetdDown
        expr: up{job="fleetd"} == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "fleetd on {{ $labels.instance }} cannot be scraped"
          remedy: journalctl --unit fleetd
      - alert: FleetMembersFailed
        expr: max by (job) (fleet_members{status="failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Failed members: {{ $value }}"
          remedy: fleetctl members
      - alert: FleetDiskNearlyFull
        expr: fleet_host_disk_free_bytes / fleet_host_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Disk {{ $labels.path }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          remedy: fleetctl top
      - alert: FleetDiskBelowReserve
        expr: fleet_disk_free_bytes < fleet_disk_floor_bytes
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has too little disk space to fetch images"
          remedy: Free some space, or lower --min-free
      - alert: FleetPromiseBroken
        expr: fleet_promise_broken == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Promise {{ $labels.promise }} is broken on {{ $labels.instance }}"
          remedy: fleetctl promises
      - alert: FleetdSlow
        expr: fleet_health_score >= 4
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "fleetd on {{ $labels.instance }} is slow, or its probes are lost"
          remedy: Check the host's load and network
