# PostgreSQL, on one host, which it leaves only together with its data. See docs/guides/stack.md.
stack: shop
name: db
source: db
interpolate: true
run:
  command: ./start
  user: postgres
  env:
    PATH: /usr/lib/postgresql/15/bin:${PATH}
    PGDATA: ${FLEET_DATA}/data
    # For psql and pg_dump in "fleetctl run shop-db".
    PGHOST: ${FLEET_DATA}
    PGUSER: shop
    PGDATABASE: postgres
  secrets: [PGPASSWORD]
  # SIGTERM would wait for every client to disconnect.
  stopSignal: SIGINT
  checks:
    - { exec: pg_isready --quiet, interval: 2s, timeout: 5s }
placement: { replicas: 1 }
rollout: { minHealthy: 1s }

environments:
  staging: { group: staging }
  production: { group: prod }
