import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { type Computer, office } from '../support/hosts.ts'
import { lacks } from '../support/needs.ts'
import { NAMESPACES } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { follow } from './follow.ts'

// Runs docs/guides/from-serf.md on three hosts with real Serf agents, and fires a user event after each command.

const GUIDE = readFileSync(resolve(import.meta.dirname, '../../docs/guides/from-serf.md'), 'utf8')
const NAMES = ['alpha', 'beta', 'gamma']
const ENCRYPT_KEY = Buffer.alloc(32, 7).toString('base64')
const RPC_AUTH = 'token-for-serf-clients'
const HANDLER = `#!/bin/sh
case $SERF_EVENT in
  user) echo "user $SERF_USER_EVENT" ;;
  *) while read -r name rest; do echo "$SERF_EVENT $name"; done ;;
esac >> seen
`

async function startSerf(host: Computer): Promise<void> {
  const write = (name: string, json: object): void => writeFileSync(join(host.home, name), JSON.stringify(json))
  mkdirSync(join(host.home, 'serf.d'))
  write('serf.d/agent.json', {
    tags: { role: 'web' },
    advertise: '',
    interface: 'eth0',
    encrypt_key: ENCRYPT_KEY,
    rpc_auth: RPC_AUTH,
    leave_on_terminate: true,
    retry_join: ['192.0.2.10'],
    retry_interval: '1s',
  })
  write('serf.d/handlers.json', { event_handlers: ['./handler.sh'] })
  writeFileSync(join(host.home, 'handler.sh'), HANDLER, { mode: 0o755 })
  writeFileSync(join(host.home, 'seen'), '')
  await host.type('serf agent -config-dir serf.d > serf.log 2>&1 & echo $! > serf.pid')
}

/** Returns the events that the host's event handler has received, sorted. */
const seenBy = ({ home }: Computer): string[] =>
  readFileSync(join(home, 'seen'), 'utf8').split('\n').filter(Boolean).sort()

/** Wraps a host to fire a Serf user event after each command, and to keep exported variables between commands. */
function withTraffic(host: Computer, fired: string[], printed: string[]): Computer {
  let exports = `export SERF_RPC_AUTH=${RPC_AUTH}\n`
  return {
    ...host,
    async type(line) {
      if (/^export .*$/.test(line)) exports += `${line}\n`
      const isDaemon = /^env \S+ fleetd /.test(line)
      if (isDaemon) await host.daemon(`${line} 2> >(tee fleetd.log >&2)`)
      const result = isDaemon ? { code: 0, output: '' } : await host.type(exports + line)
      printed.push(result.output)
      const name = `e${fired.length}`
      fired.push(`user ${name}`)
      expect(await host.type(`${exports}serf event ${name}`), `after ${line}`).toMatchObject({ code: 0 })
      return result
    },
  }
}

test.skipIf(lacks(...NAMESPACES))(
  'migrating a live Serf cluster to fleetd delivers every event once, with no false leave or failure',
  async ({ skip }) => {
    skip(lacks('serf'))
    const { computers, close } = await office(NAMES)
    onTestFinished(close)
    const hosts = [...computers.values()]
    const expected = NAMES.map(name => `member-join ${name}`)
    const allSee = async (some: readonly Computer[]): Promise<void> => {
      await eventually('the handlers to run', () => some.every(host => expected.every(e => seenBy(host).includes(e))), {
        seen: () => JSON.stringify({ expected, seen: some.map(seenBy) }),
      })
      for (const host of some) expect(seenBy(host), host.name).toEqual(expected.toSorted())
    }
    for (const host of hosts) await startSerf(host)
    await allSee(hosts)

    const printed: string[] = []
    await follow(GUIDE, new Map(hosts.map(host => [host.name, withTraffic(host, expected, printed)])))
    for (const host of hosts)
      await eventually('Serf to stop', async () => (await host.type('ss -Hltn sport = :7373')).output === '')
    await allSee(hosts)
    expect(expected.length).toBeGreaterThan(30)

    const [alpha, beta, gamma] = hosts as [Computer, Computer, Computer]
    const logged = readFileSync(join(alpha.home, 'fleetd.log'), 'utf8')
    for (const output of [printed.join(''), logged]) {
      expect(output).toContain('encrypt_key is ignored')
      for (const secret of [ENCRYPT_KEY, RPC_AUTH]) expect(output).not.toContain(secret)
    }
    expect((await alpha.type('serf members -rpc-addr 127.0.0.1:7374')).output).toContain('Authentication required')

    // fleetd must now report real departures to the handlers. leave_on_terminate makes SIGTERM a graceful leave.
    await gamma.type('kill "$(cat /var/lib/fleetd/fleetd.pid)"')
    expected.push('member-leave gamma')
    await allSee([alpha, beta])
    await beta.powerOff()
    expected.push('member-failed beta')
    await allSee([alpha])
  },
)
