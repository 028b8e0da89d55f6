import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { MANIFEST, ROOT } from '../../packaging/project.ts'
import { fencesOf } from '../docs/read.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'

// Runs the manual's commands on a laptop to deploy nginx to three Debian 12 hosts that have only systemd and sshd.

const firstCommandsOf = (page: string) =>
  fencesOf(readFileSync(join(ROOT, page), 'utf8'))[0]!
    .body.trimEnd()
    .split('\n')
    .map(line => line.replace(/\s+#.*/, ''))
const COMMANDS = firstCommandsOf('docs/start/hosts.md')
const UPGRADE = firstCommandsOf('docs/guides/upgrading.md')[0]!
const NAMES = ['web1', 'web2', 'web3']
const addressOf = (index: number) => `192.0.2.${11 + index}`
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

describe.skipIf(lacks(...DEBIAN_NEEDS))('a new fleet on bare Debian hosts', () => {
  const machines: Debian[] = []
  let laptop: Debian
  let hosts: Debian[]
  const checkout = (path: string) => join(laptop.root, 'root', path)
  const inNetworkOf = (machine: Debian, ...command: string[]) =>
    execFileSync('nsenter', ['--target', machine.pid(), '--net', ...command], { encoding: 'utf8' })
  const packageOf = (version: string, out: string) =>
    makeDeb({ version, architecture: ownArchitecture(), out: checkout(out) })

  /**
   * Runs a command on the laptop. The laptop is offline, so builds and downloads run on the test host instead, and
   * write to the laptop's disk.
   */
  async function type(command: string) {
    if (command === 'npm run package:deb') return packageOf(MANIFEST.version, 'packages')
    if (command === 'examples/nginx/fetch') return execFileSync(checkout(command), { encoding: 'utf8' })
    return laptop.shell(command.replace(/^sudo /, ''))
  }

  beforeAll(async () => {
    for (const _ of ['laptop', ...NAMES]) machines.push(await bootDebian())
    ;[laptop, ...hosts] = machines as [Debian, ...Debian[]]
    const ip = (machine: Debian, words: string) => inNetworkOf(machine, 'ip', ...words.split(' '))
    for (const words of ['link add lan type bridge', 'address add 192.0.2.1/24 dev lan', 'link set lan up'])
      ip(laptop, words)
    await laptop.shell('ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519')
    for (const [index, host] of hosts.entries()) {
      const name = NAMES[index]!
      ip(laptop, `link add ${name} type veth peer name eth0 netns ${host.pid()}`)
      ip(laptop, `link set ${name} master lan up`)
      ip(host, `address add ${addressOf(index)}/24 dev eth0`)
      ip(host, 'link set eth0 up')
      host.run('hostname', name)
      mkdirSync(join(host.root, 'root/.ssh'), { recursive: true, mode: 0o700 })
      writeFileSync(join(host.root, 'root/.ssh/authorized_keys'), readFileSync(checkout('.ssh/id_ed25519.pub')))
      appendFileSync(join(laptop.root, 'etc/hosts'), `${addressOf(index)} ${name}\n`)
      await laptop.shell(`ssh-keyscan -t ed25519 ${name} >> .ssh/known_hosts`)
    }
    cpSync(join(ROOT, 'examples/nginx'), checkout('examples/nginx'), { recursive: true })
  }, 900_000)
  afterAll(() => Promise.all(machines.map(machine => machine.close())), 600_000)

  test("the manual's setup takes at most five commands to run nginx on port 80 of three hosts", async () => {
    expect(COMMANDS.length).toBeLessThanOrEqual(5)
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
    const file = basename(await packageOf(NEXT_VERSION, 'next'))
    const programs = () => hosts.map(host => host.run('pgrep', '-x', 'nginx'))
    const before = programs()
    const urls = hosts.map((_, index) => `http://${addressOf(index)}/`)
    const client = spawn('nsenter', [
      ...['--target', laptop.pid(), '--net'],
      ...[process.execPath, '--input-type=module', '-e', CLIENT, ...urls],
    ])
    const totals = once(client.stdout, 'data')
    const began = performance.now()
    const output = await laptop.shell(UPGRADE.replace(/\S+\.deb/, `next/${file}`)).finally(() => client.stdin.end())
    const { answered, failed } = JSON.parse(String(await totals))
    console.log(`upgrade: ${((performance.now() - began) / 1000).toFixed(1)} s, ${answered} answers\n${output}`)
    expect(failed).toBe(0)
    expect(answered).toBeGreaterThan(0)
    expect(programs()).toEqual(before)
    for (const host of hosts)
      expect(JSON.parse(host.run('fleetctl', '--format', 'json', 'info'))).toMatchObject({ version: NEXT_VERSION })
  }, 600_000)
})
