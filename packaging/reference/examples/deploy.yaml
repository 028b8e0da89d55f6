# The app's name, and the group of hosts that runs it.
name: shop
group: prod

# A directory, an archive, an executable, or a container image such as docker://nginx:1.27.
# To build a Dockerfile, write "build: { context: . }" in place of these two keys.
source: ./dist
exclude: ["*.map"]

run:
  # Runs in a read-only copy of the source. Keep data in $FLEET_DATA.
  command: node server.js
  env: { PORT: 8080, LOG_LEVEL: warn }
  # Stored with "fleetctl secret set DATABASE_URL".
  secrets: [DATABASE_URL]
  user: www-data
  resources: { memory: 512M }
  # A release that fails its checks is rolled back.
  checks:
    - http: http://127.0.0.1:8080/healthz
  # Other apps find this one as shop.service.prod.fleet.
  services:
    shop: { port: 8080 }

# Runs once, before any host takes the new release.
preDeploy: node migrate.js

# Runs on one host, every night at 03:00 UTC.
jobs:
  report: { command: node report.js, schedule: "0 3 * * *" }

# Without this section, every host of the group runs the app.
placement:
  replicas: 3
  tags: { disk: ssd }

# One host goes first, and the others follow when it has been healthy for five minutes.
rollout:
  strategy: canary
  soak: 5m

# What differs with "fleetctl deploy --env staging".
environments:
  staging:
    group: staging
    placement: { replicas: 1 }
    run:
      env: { LOG_LEVEL: debug }
