import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { ROOT } from '../../packaging/project.ts'
import { fencesOf } from '../docs/read.ts'
import type { Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'
import { addressOf, BARE_FLEET_NEEDS, type BareFleet, bootBareFleet, inNetworkOf } from './bare-fleet.ts'

// Runs the manual's commands on a laptop to deploy nginx to three Debian 12 hosts that have only systemd and sshd.

const firstCommandsOf = (page: string) =>
  fencesOf(readFileSync(join(ROOT, page), 'utf8'))[0]!
    .body.trimEnd()
    .split('\n')
    .map(line => line.replace(/\s+#.*/, ''))
const COMMANDS = firstCommandsOf('docs/start/hosts.md')
const UPGRADE = firstCommandsOf('docs/guides/upgrading.md')
const NAMES = ['web1', 'web2', 'web3']
const NEXT_VERSION = '99.0.0'

/** A client script that requests each URL in turn until stdin closes, and then prints the totals. */
const CLIENT = `
  const totals = { answered: 0, failed: 0 }
  let running = true
  process.stdin.on('end', () => (running = false)).resume()
  while (running)
    for (const url of process.argv.slice(1)) {
      const text = await fetch(url, { headers: { connection: 'close' } }).then(answer => answer.text(), () => '')
      totals[text.includes('Hello from nginx') ? 'answered' : 'failed'] += 1
      await new Promise(done => setTimeout(done, 50))
    }
  console.log(JSON.stringify(totals))`

describe.skipIf(lacks(...BARE_FLEET_NEEDS))('a new fleet on bare Debian hosts', () => {
  let fleet: BareFleet
  let laptop: Debian
  let hosts: Debian[]
  const checkout = (path: string) => join(laptop.root, 'root', path)

  /** Runs a command on the laptop. The laptop is offline, so the download runs on the test host instead. */
  const type = async (command: string) =>
    command === 'examples/nginx/fetch' ? execFileSync(checkout(command), { encoding: 'utf8' }) : fleet.type(command)

  beforeAll(async () => {
    fleet = await bootBareFleet(NAMES)
    ;({ laptop, hosts } = fleet)
    cpSync(join(ROOT, 'examples/nginx'), checkout('examples/nginx'), { recursive: true })
  }, 900_000)
  afterAll(() => fleet?.close(), 600_000)

  test("the manual's setup takes at most four commands to run nginx on port 80 of three hosts", async () => {
    expect(COMMANDS.length).toBeLessThanOrEqual(4)
    for (const host of hosts) expect(host.attempt('sh', '-c', 'command -v node nginx fleetd').output).toBe('')
    for (const command of COMMANDS) {
      const began = performance.now()
      const output = await type(command)
      console.log(`$ ${command}   (${((performance.now() - began) / 1000).toFixed(1)} s)\n${output}`)
    }
    for (const [index, host] of hosts.entries()) {
      const page = inNetworkOf(laptop, 'curl', '--silent', '--noproxy', '*', `http://${addressOf(index)}/`)
      expect(page).toContain('Hello from nginx')
      expect(host.run('ps', '-C', 'nginx', '-o', 'user=')).toBe('www-data\nwww-data\n')
      expect(host.attempt('find', '/root', '/etc', '/var/lib', '-name', 'operator.key').output).toBe('')
    }
  }, 600_000)

  test('fleetctl upgrade upgrades three hosts without a failed nginx request', async () => {
    await fleet.offerPackage(NEXT_VERSION)
    const programs = () => hosts.map(host => host.run('pgrep', '-x', 'nginx'))
    const before = programs()
    const urls = hosts.map((_, index) => `http://${addressOf(index)}/`)
    const client = spawn('nsenter', [
      ...['--target', laptop.pid(), '--net'],
      ...[process.execPath, '--input-type=module', '-e', CLIENT, ...urls],
    ])
    const totals = once(client.stdout, 'data')
    const began = performance.now()
    const output = await fleet.type(UPGRADE.join('\n')).finally(() => client.stdin.end())
    const { answered, failed } = JSON.parse(String(await totals))
    console.log(`upgrade: ${((performance.now() - began) / 1000).toFixed(1)} s, ${answered} answers\n${output}`)
    expect(failed).toBe(0)
    expect(answered).toBeGreaterThan(0)
    expect(programs()).toEqual(before)
    for (const host of hosts)
      expect(JSON.parse(host.run('fleetctl', '--format', 'json', 'info'))).toMatchObject({ version: NEXT_VERSION })
  }, 600_000)
})
