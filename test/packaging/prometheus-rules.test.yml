# Unit tests of the shipped alert rules, for "promtool test rules". Each rule has a series that must not trigger it.
rule_files: [../../packaging/debian/share/prometheus-rules.yml]
tests:
  - name: apps
    interval: 1m
    input_series:
      - { series: 'fleet_app_healthy{instance="a",group="web",app="shop"}', values: 0x30 }
      - { series: 'fleet_app_healthy{instance="b",group="web",app="shop"}', values: 0x30 }
      - { series: 'fleet_app_healthy{instance="c",group="staging",app="shop"}', values: 1x18 0 1x10 }
      - { series: 'fleet_app_healthy{instance="a",group="web",app="blog"}', values: 0x30 }
      - { series: 'fleet_app_healthy{instance="b",group="web",app="blog"}', values: 1x30 }
      - { series: 'fleet_app_restarts_total{instance="a",group="web",app="shop"}', values: 0+1x30 }
      # The daemon restarts, and its counter begins anew.
      - { series: 'fleet_app_restarts_total{instance="a",group="web",app="blog"}', values: 50x10 0 1x20 }
      - { series: 'fleet_app_memory_bytes{instance="a",group="web",app="shop"}', values: 95x30 }
      - { series: 'fleet_app_memory_limit_bytes{instance="a",group="web",app="shop"}', values: 100x30 }
      - { series: 'fleet_app_memory_bytes{instance="b",group="web",app="shop"}', values: 85x30 }
      - { series: 'fleet_app_memory_limit_bytes{instance="b",group="web",app="shop"}', values: 100x30 }
      - { series: 'fleet_app_memory_bytes{instance="a",group="web",app="blog"}', values: 500x30 }
      - { series: 'fleet_app_rollout{instance="a",group="web",app="shop",phase="rolled-back"}', values: 1x30 }
      - { series: 'fleet_app_rollout{instance="b",group="web",app="shop",phase="rolled-back"}', values: 1x30 }
      - { series: 'fleet_app_rollout{instance="a",group="web",app="blog",phase="done"}', values: 1x30 }
      - { series: 'fleet_job_failed{instance="a",group="web",app="shop",job_name="backup"}', values: 1x30 }
      - { series: 'fleet_job_failed{instance="b",group="web",app="shop",job_name="backup"}', values: 1x30 }
      - { series: 'fleet_job_failed{instance="a",group="web",app="shop",job_name="mail"}', values: 1x10 0x20 }
      - { series: 'fleet_snapshot_problem{instance="a",app="shop"}', values: 1x30 }
      - { series: 'fleet_snapshot_problem{instance="a",app="blog"}', values: 0x15 1x15 }
      - series: 'fleet_certificate_expiry_timestamp_seconds{instance="a",group="web",app="shop",domain="shop.example"}'
        values: 500000x30
      - series: 'fleet_certificate_expiry_timestamp_seconds{instance="a",group="web",app="blog",domain="blog.example"}'
        values: 700000x30
    alert_rule_test:
      - alertname: FleetAppDown
        eval_time: 19m
        exp_alerts:
          - exp_labels: { severity: critical, group: web, app: shop }
            exp_annotations:
              summary: shop is healthy on no host of group web
              remedy: fleetctl status shop --group web
      - alertname: FleetAppUnhealthy
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, group: web, app: blog }
            exp_annotations: { summary: blog is not healthy on a, remedy: fleetctl status blog --group web }
      - alertname: FleetAppRestarting
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, group: web, app: shop }
            exp_annotations: { summary: shop keeps restarting on a, remedy: fleetctl logs shop --group web }
      - alertname: FleetAppNearMemoryLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, group: web, app: shop }
            exp_annotations:
              summary: shop uses 95% of its memory limit on a
              remedy: Raise run.resources.memory, or look for a leak
      - alertname: FleetRolloutFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, group: web, app: shop, phase: rolled-back }
            exp_annotations:
              summary: The newest rollout of shop is rolled-back
              remedy: fleetctl status shop --group web
      - alertname: FleetJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, group: web, app: shop, job_name: backup }
            exp_annotations: { summary: Job backup of shop has failed, remedy: fleetctl jobs shop --group web }
      - alertname: FleetSnapshotProblem
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, app: shop }
            exp_annotations:
              summary: The snapshots of shop on a are overdue or have too few copies
              remedy: fleetctl status shop
      - alertname: FleetCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, group: web, app: shop, domain: shop.example }
            exp_annotations:
              summary: The certificate for shop.example has less than a week left
              remedy: fleetctl status shop --group web
  - name: hosts
    interval: 1m
    input_series:
      - { series: 'up{job="fleetd",instance="a"}', values: 0x30 }
      - { series: 'up{job="fleetd",instance="b"}', values: 1x18 0x2 1x10 }
      - { series: 'up{job="other",instance="c"}', values: 0x30 }
      - { series: 'fleet_members{job="fleetd",instance="a",status="failed"}', values: 2x30 }
      - { series: 'fleet_members{job="fleetd",instance="b",status="failed"}', values: 2x30 }
      - { series: 'fleet_members{job="fleetd",instance="b",status="alive"}', values: 9x30 }
      - { series: 'fleet_host_disk_free_bytes{instance="a",path="/srv"}', values: 5x30 }
      - { series: 'fleet_host_disk_size_bytes{instance="a",path="/srv"}', values: 100x30 }
      - { series: 'fleet_host_disk_free_bytes{instance="a",path="/"}', values: 15x30 }
      - { series: 'fleet_host_disk_size_bytes{instance="a",path="/"}', values: 100x30 }
      - { series: 'fleet_disk_free_bytes{instance="a"}', values: 5x30 }
      - { series: 'fleet_disk_floor_bytes{instance="a"}', values: 10x30 }
      - { series: 'fleet_disk_free_bytes{instance="b"}', values: 15x30 }
      - { series: 'fleet_disk_floor_bytes{instance="b"}', values: 10x30 }
      - { series: 'fleet_promise_broken{instance="a",promise="ntp"}', values: 1x30 }
      - { series: 'fleet_promise_broken{instance="b",promise="ntp"}', values: 0x30 }
      - { series: 'fleet_health_score{instance="a"}', values: 4x30 }
      - { series: 'fleet_health_score{instance="b"}', values: 3x30 }
    alert_rule_test:
      - alertname: FleetdDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: fleetd, instance: a }
            exp_annotations: { summary: fleetd on a cannot be scraped, remedy: journalctl --unit fleetd }
      - alertname: FleetMembersFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: fleetd }
            exp_annotations: { summary: "Failed members: 2", remedy: fleetctl members }
      - alertname: FleetDiskNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, path: /srv }
            exp_annotations: { summary: Disk /srv of a has 5% free, remedy: fleetctl top }
      - alertname: FleetDiskBelowReserve
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: a has too little disk space to fetch images
              remedy: Free some space, or lower --min-free
      - alertname: FleetPromiseBroken
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, promise: ntp }
            exp_annotations: { summary: Promise ntp is broken on a, remedy: fleetctl promises }
      - alertname: FleetdSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: fleetd on a is slow, or its probes are lost
              remedy: Check the host's load and network
