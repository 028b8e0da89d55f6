# HTTPS in front of the web app, with the Caddy of ../ingress. See docs/guides/stack.md and docs/guides/https.md.
name: ingress
source: ../ingress
exclude: [fetch, deploy.yaml]
run:
  command: ./caddy run --config Caddyfile
  user: 60443
  env:
    SERVICE: web
    # Remove this line for certificates from Let's Encrypt, once the domains are yours.
    CERTIFICATES: internal
  checks:
    - { http: "http://${FLEET_ADDRESS}:80/.well-known/ingress-health", timeout: 5s }
  services:
    ingress: { port: 80 }
rollout: { minHealthy: 1s }

environments:
  staging: { group: staging, run: { env: { DOMAIN: staging.example.com } } }
  production: { group: prod, run: { env: { DOMAIN: shop.example.com } } }
