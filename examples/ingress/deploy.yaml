# HTTPS in front of one service; see docs/guides/https.md. Run ./fetch first: it adds Caddy, so the hosts need no package.
name: ingress
source: .
exclude: [fetch]
run:
  command: ./caddy run --config Caddyfile
  # A user of its own, so that other apps cannot read the certificates' keys.
  user: 60443
  env:
    DOMAIN: shop.example.com
    # A name in run.services of an app in the same group.
    SERVICE: web
    # The Caddyfile lists more settings, with their defaults.
  checks:
    - http: http://${FLEET_ADDRESS}:80/.well-known/ingress-health
  # Ingress hosts find each other by this name, to pass on the certificate authority's challenges.
  services:
    ingress: { port: 80 }
rollout: { minHealthy: 2s, deadline: 30s }
