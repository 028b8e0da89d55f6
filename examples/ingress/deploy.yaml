# HTTPS from a Caddyfile of your own; see docs/guides/caddyfile.md.
# Run ./fetch first: it adds Caddy, so the hosts need no package.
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
  services:
    # Ingress hosts find each other by this name, to pass on the certificate authority's challenges.
    ingress: { port: 80 }
    # With this check, "fleetctl status" and "fleetctl doctor" report a host that has no certificate.
    certificate:
      port: 80
      checks:
        - http: http://${FLEET_ADDRESS}:80/.well-known/ingress-tls
rollout: { minHealthy: 2s, deadline: 30s }
