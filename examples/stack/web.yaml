# The web app, with its migrations and its scheduled job. See docs/guides/stack.md.
name: web
source: shop
preDeploy: ./manage.py migrate
run:
  command: gunicorn --bind :8000 --threads 8 wsgi
  user: auto
  env:
    PGHOST: db.service.${FLEET_GROUP}.fleet
  secrets: [PGPASSWORD]
  checks:
    - { http: "http://127.0.0.1:8000/healthz", timeout: 5s }
  services:
    web: { port: 8000 }
jobs:
  report: { command: ./manage.py report, schedule: "0 3 * * *", timeout: 5m }
rollout: { minHealthy: 2s, deadline: 20s }

environments:
  staging:
    group: staging
    jobs:
      report: { schedule: "* * * * *" }
  production: { group: prod }
