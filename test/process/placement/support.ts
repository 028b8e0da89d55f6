import { Resolver } from 'node:dns/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'
import { freePort } from '../../support/ports.ts'
import { bodyAt, deploy, httpCheck, webFleet, writeFiles } from '../deploy/fleet.ts'

export const SOON = { timeout: 120_000, interval: 200 }

/** Starts hosts n0, n1, ... The tests observe the fleet through n0, which serves DNS. */
export const fleetWithDns = (box: Sandbox, count: number): Promise<[Daemon, ...Daemon[]]> =>
  webFleet(box, count, index => (index === 0 ? { flags: ['--dns', '127.0.0.1:0'] } : {}))

/** Resolves a service in DNS, and returns the indexes of the hosts in the answer. */
export async function inDns(through: Daemon, service: string): Promise<number[]> {
  const resolver = new Resolver()
  resolver.setServers([/DNS is served on (127\.0\.0\.1:\d+)/.exec(through.log())![1]!])
  const addresses = await resolver.resolve4(`${service}.service.fleet`).catch(error => {
    if (error.code === 'ENODATA' || error.code === 'ENOTFOUND') return []
    throw error
  })
  return addresses.map(address => Number(address.split('.')[3]) - 1).sort()
}

export async function appView(through: Daemon, app: string): Promise<AppView> {
  const { body } = await fetchFrom(through.socket, `/v1/apps?app=${app}`)
  return (JSON.parse(body) as { apps: AppView[] }).apps[0]!
}

/**
 * An HTTP server that responds with the app's name, or with the process id on /pid. The server does not start listening
 * while the file $HOLD exists.
 */
const SERVER = `
const { FLEET_ADDRESS, FLEET_LAYER, HOLD, PORT } = process.env
const server = require('node:http').createServer(({ url }, reply) => reply.end(url === '/pid' ? String(process.pid) : FLEET_LAYER))
const listen = () => require('node:fs').existsSync(HOLD) ? setTimeout(listen, 50) : server.listen(PORT, FLEET_ADDRESS)
console.log(FLEET_LAYER + ' has started')
listen()
`

export type TestApp = Awaited<ReturnType<typeof testApp>>

export async function testApp(box: Sandbox, hosts: [Daemon, ...Daemon[]], name: string, onPort?: number) {
  const port = onPort ?? (await freePort())
  const directory = writeFiles(join(box.dir, 'apps', name), { 'server.cjs': SERVER })
  const hold = join(box.dir, `${name}.hold`)
  const run = {
    command: 'exec node server.cjs',
    env: { PORT: port, HOLD: hold },
    checks: [httpCheck(port)],
    services: { [name]: { port } },
  }
  const answering = async (): Promise<number[]> => {
    const bodies = await Promise.all(hosts.map((_, at) => bodyAt(at, port).catch(() => '')))
    return bodies.flatMap((body, at) => (body === name ? [at] : []))
  }
  return {
    port,
    hold,
    run,
    answering,
    deploy: (more: object) => deploy(hosts[0], directory, { name, group: 'web', run, ...more }),
    pidOn: async (host: number): Promise<number> => Number(await bodyAt(host, port, '/pid')),
    /** Waits until exactly `count` hosts serve the app and DNS lists the same hosts. Returns their indexes. */
    async settlesOn(count: number): Promise<number[]> {
      let found: number[] = []
      const look = async (): Promise<object> => {
        found = await answering()
        const listed = await inDns(hosts[0], name)
        return { answering: found.length, isAsInDns: found.join() === listed.join() }
      }
      await expect.poll(look, SOON).toEqual({ answering: count, isAsInDns: true })
      return found
    },
    /** Repeatedly resolves and calls the service, without retries, while `work` runs. Returns the failures. */
    async failuresDuring(work: () => Promise<void>): Promise<string[]> {
      const failures: string[] = []
      let isOver = false
      const call = async (): Promise<void> => {
        const listed = await inDns(hosts[0], name)
        if (listed.length === 0) throw new Error('DNS gives no host')
        for (const host of listed) await bodyAt(host, port)
      }
      const client = async (): Promise<void> => {
        for (; !isOver; await sleep(20)) await call().catch(error => failures.push(`${error.cause ?? error}`))
      }
      await Promise.all([client(), work().finally(() => (isOver = true))])
      return failures
    },
  }
}
