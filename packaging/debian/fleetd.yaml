# The configuration of fleetd on this host: man fleetd lists every setting; "fleetd --help" too.
# Check it:  fleetd --config /etc/fleetd/fleetd.yaml --check-config
# Apply it:  systemctl reload fleetd    (event handlers, tags, quota and log level; all else: systemctl restart fleetd)
#
# group: web
# zone: rack-1
# tag: { role: shop }

logFormat: pretty # readable lines in the journal; use json for a log collector

# layers:
#   app:
#     driver: process
#     command: ["node", "server.js"]   # run inside the slot
#     env: { PORT: "8080" }
#     checks:
#       - { name: http, http: "http://127.0.0.1:8080/healthz", interval: 1s, timeout: 500ms, failures: 3 }
