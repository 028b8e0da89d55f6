# Ships the orders that the web app takes. See docs/guides/stack.md.
stack: shop
name: worker
source: shop
run:
  command: ./manage.py ship
  env:
    PGHOST: db
  secrets: [PGPASSWORD]
  checks:
    - exec: test "$(find "$FLEET_DATA/heartbeat" -newermt '10 seconds ago')"
placement: { replicas: 2, failover: 1m }
rollout: { minHealthy: 2s }

environments:
  staging: { group: staging, placement: { replicas: 1 } }
  production: { group: prod }
