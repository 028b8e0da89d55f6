# Apps are deployed to a group, spread over its zones, and placed by tags.
group: web
zone: rack-1
tag: { disk: ssd }

# The address for other members to use, if it is not one of this host's own.
advertise: 192.0.2.10:7946

# Limits for the image store, and for sending images to other hosts.
quota: 20GiB
uploadLimit: 10MiB

# Parts of the host that "fleetctl rollout start" replaces. Apps from "fleetctl deploy" need no layer.
layers:
  billing:
    driver: service
    unit: billing.service
    link: /srv/billing/current
    checks:
      - http: http://127.0.0.1:9000/healthz

# Announced as billing.service.web.fleet while the layer is healthy.
services:
  billing: { port: 9000, layer: billing }

# Conditions that the host checks and repairs by itself.
promises:
  archive:
    exec: mountpoint -q /srv/archive
    repair: mount /srv/archive
