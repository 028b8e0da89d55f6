import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import pino from 'pino'
import { type TestContext, test } from 'vitest'
import { createDns } from '../../../../daemon/api/dns/index.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { type Millis, seededRandom } from '../../../../protocol/index.ts'
import { fencesOf } from '../../../docs/read.ts'
import { lacks } from '../../../support/needs.ts'
import { addressOf, webHosts } from './support.ts'

const SOON = { timeout: 30_000, interval: 100 }
const GUIDE = readFileSync(new URL('../../../../docs/guides/load-balancer.md', import.meta.url), 'utf8')
const RECIPE = fencesOf(GUIDE).find(({ language }) => language === 'haproxy')!.body

/**
 * Starts a fleet DNS server for `members`, and an HAProxy that queries the server. HAProxy uses the configuration from
 * the load balancer guide.
 */
async function startHaproxy(
  { onTestFinished }: TestContext,
  name: string,
  size: number,
  members: () => MemberSnapshot[],
) {
  const [log, now] = [pino({ level: 'silent' }), () => Date.now() as Millis]
  const dns = await createDns({ address: '127.0.0.1:0', self: 'lb', members, now, random: seededRandom(1), log })
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-haproxy-'))
  const config = RECIPE.replace(/nameserver fleetd \S+/, `nameserver fleetd ${dns.address}`)
    .replace(/accepted_payload_size \d+/, `accepted_payload_size ${size}`)
    .replace('bind :80', `bind ${dir}/front`)
    .replace(/server-template shop \d+ \S+/, `server-template shop 300 ${name}`)
  writeFileSync(join(dir, 'haproxy.cfg'), `global\n  stats socket ${dir}/stats\n${config}\n`)
  const haproxy = spawn('haproxy', ['-db', '-n', '100', '-f', join(dir, 'haproxy.cfg')], { stdio: 'ignore' })
  onTestFinished(async () => {
    haproxy.kill()
    await dns.close()
    rmSync(dir, { recursive: true })
  })
  const show = (what: string) => text(connect(join(dir, 'stats')).end(`show ${what}\n`))
  return {
    /** The addresses of the servers that are up. */
    servers: async () => [...(await show('servers state')).matchAll(/ ([\d.]{7,}) 2 /g)].map(([, ip]) => ip).sort(),
    queries: async () => Number(/sent: +(\d+)/.exec(await show('resolvers'))![1]),
  }
}

test.skipIf(lacks('haproxy')).concurrent.for([
  { count: 36, name: 'web.service.fleet:8080', size: 1232, used: 36 },
  { count: 200, name: 'web.service.fleet:8080', size: 512, used: 29 },
  { count: 200, name: 'web.service.fleet:8080', size: 8192, used: 200 },
  { count: 4096, name: 'web.service.fleet:8080', size: 8192, used: 256 },
  { count: 35, name: '_web._tcp.service.fleet', size: 8192, used: 35 },
  { count: 4096, name: '_web._tcp.service.fleet', size: 1232, used: 11 },
])(
  'HAProxy discovers $used of $count instances of $name with DNS payload size $size',
  { timeout: 100_000 },
  async (row, context) => {
    const { expect } = context
    let members = webHosts(row.count)
    const { servers, queries } = await startHaproxy(context, row.name, row.size, () => members)
    await expect.poll(servers, SOON).toHaveLength(row.used)
    const [first, before] = [await servers(), await queries()]
    await expect.poll(queries, SOON).toBeGreaterThan(before + 4)
    expect(await servers()).toEqual(first)

    members = members.filter((_, index) => addressOf(index) !== first[0])
    const gone = () => servers().then(now => first.filter(address => !now.includes(address)))
    await expect.poll(gone, SOON).toEqual([first[0]])
    await expect.poll(servers, SOON).toHaveLength(Math.min(row.used, row.count - 1))
  },
)
