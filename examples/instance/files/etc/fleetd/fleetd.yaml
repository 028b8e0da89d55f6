group: web
logFormat: pretty
layers:
  host:
    driver: instance
    launch: { run: /usr/local/sbin/launch, timeout: 5m }
    terminate: /usr/local/sbin/terminate
    checks: [{ name: web, http: "http://127.0.0.1:8080/", interval: 3s, timeout: 10s }]
