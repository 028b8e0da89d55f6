name: hello
source: .
run:
  command: node server.js
  env: { PORT: 8080, GREETING: Hello }
  checks:
    - http: http://127.0.0.1:8080/
rollout: { minHealthy: 2s, deadline: 15s }
