name: probe
source: .
run:
  command: /usr/bin/perl server.pl
  checks:
    - { http: "http://127.0.0.1:8080/", interval: 3s, timeout: 10s }
rollout: { minHealthy: 3s, deadline: 3m }
