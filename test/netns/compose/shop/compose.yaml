name: shop

x-app: &app
  build: app
  image: localhost/shop-app
  secrets: [db_password]
  volumes: ["uploads:/uploads"]
  restart: unless-stopped

services:
  nginx:
    image: nginx:1.22
    ports: ["8080:80"]
    volumes:
      - ./nginx/nginx.conf:/etc/nginx/nginx.conf:ro
      - static:/usr/share/nginx/html:ro
    depends_on: [web]
    restart: unless-stopped

  web:
    <<: *app
    environment:
      GREETING: ${GREETING:-hello}
      WEB_SERVER: nginx
      REDIS_URL: redis://default:${REDIS_PASSWORD}@job_queue:6379
    healthcheck:
      test: [CMD, wget, -qO-, "http://localhost:8000/cgi-bin/health"]
      interval: 1s
    depends_on:
      migrate: { condition: service_completed_successfully }
      job_queue: { condition: service_started }

  worker:
    <<: *app
    command: [work]
    environment:
      REDIS_URL: redis://default:${REDIS_PASSWORD}@job_queue:6379
    depends_on:
      web: { condition: service_healthy }

  migrate:
    build: app
    image: localhost/shop-app
    command: migrate
    secrets: [db_password]
    depends_on:
      db: { condition: service_healthy }

  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    shm_size: 128mb
    volumes:
      - ./db/init.sql:/docker-entrypoint-initdb.d/init.sql:ro
      - pgdata:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready -h 127.0.0.1
      interval: 1s
      retries: 60
    restart: unless-stopped

  job_queue:
    image: redis:7
    command: redis-server --save '' --requirepass ${REDIS_PASSWORD}
    restart: unless-stopped

volumes:
  pgdata:
  static:
  uploads:

secrets:
  db_password:
    file: ./db/password.txt

x-fleet:
  rollout: { minHealthy: 500ms }
