# The web app, with its migrations and its scheduled job. See docs/guides/stack.md.
stack: shop
name: web
source: shop
preDeploy: ./manage.py migrate
run:
  command: gunicorn --bind $FLEET_PRIVATE_ADDRESS:8000 --threads 8 wsgi
  env:
    PGHOST: db
  secrets: [PGPASSWORD]
  checks:
    - { http: "http://${FLEET_PRIVATE_ADDRESS}:8000/healthz", timeout: 5s }
  services:
    web: { port: 8000 }
jobs:
  report: { command: ./manage.py report, schedule: "0 3 * * *", timeout: 5m }
rollout: { minHealthy: 2s, deadline: 20s }

# For a domain of your own, leave out "certificate", and it gets one from Let's Encrypt.
environments:
  staging:
    group: staging
    run:
      domains: [{ name: staging.example.com, certificate: private }]
    jobs:
      report: { schedule: "* * * * *" }
  production:
    group: prod
    run:
      domains: [{ name: shop.example.com, certificate: private }]
