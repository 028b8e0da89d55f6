# Run ./fetch first: it adds the nginx program, so the hosts need no package.
name: nginx
source: .
exclude: [fetch]
run:
  command: ./nginx -p . -c nginx.conf -e stderr
  user: www-data
  writable: [tmp]
  checks:
    - http: http://127.0.0.1/
rollout: { minHealthy: 2s, deadline: 30s }
