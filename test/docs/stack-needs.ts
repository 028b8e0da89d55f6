import { ability } from '../support/needs.ts'
import { NAMESPACES } from '../support/netns.ts'

/** What it takes to run examples/stack. */
export const STACK_NEEDS = [
  ...[...NAMESPACES, 'caddy', 'gunicorn', 'hey', 'curl', 'openssl', 'perl', '/usr/lib/postgresql/15/bin/postgres'],
  ...['nft', 'wg', 'wireguard-go', 'conntrack'],
  ability('Django and psycopg2', '/usr/bin/python3 -c "import django, psycopg2"'),
]
