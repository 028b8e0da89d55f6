import { spawn } from 'node:child_process'
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { createWorld, type Host, type Lan, NAMESPACES, type World } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { addressOf, allSee, allSeeAlive, hostsOn, on, PORT } from './support.ts'

const NAME = 'seeds.fleet.test'
const NAME_SERVER = '10.77.0.253'

describe.skipIf(lacks(...NAMESPACES))('DNS names in --join', () => {
  let world: World
  let box: Sandbox
  let lan: Lan
  beforeEach(async () => {
    world = createWorld()
    box = await sandbox()
    lan = world.lan()
  })
  afterEach(async () => {
    await box?.close()
    world?.close()
  })

  function publish(...hosts: string[]): void {
    writeFileSync(join(box.dir, 'zone.new'), JSON.stringify({ [NAME]: hosts }))
    renameSync(join(box.dir, 'zone.new'), join(box.dir, 'zone.json'))
  }

  /** Starts a DNS server that runs until its host is removed. Returns a function that lists the queried names. */
  async function nameServer(host: Host, address: string): Promise<() => string[]> {
    const script = [process.execPath, '--import', 'tsx', join(import.meta.dirname, 'dns-server.ts')]
    const [program, ...args] = [...host.within, ...script, address, join(box.dir, 'zone.json')]
    let output = ''
    spawn(program!, args, { stdio: ['ignore', 'pipe', 'inherit'] }).stdout.on('data', chunk => {
      output += chunk
    })
    await eventually('the name server to listen', () => output.includes('listening'))
    return () => output.split('\n').slice(1, -1)
  }

  function lanNameServer(): Promise<() => string[]> {
    const host = world.host('dns')
    host.plug(lan, 'eth0', [`${NAME_SERVER}/24`])
    return nameServer(host, NAME_SERVER)
  }

  /** Returns the options that run a daemon on `host` with its own resolv.conf, in a private mount namespace. */
  function resolving(host: Host, resolvConf: string): ReturnType<typeof on> {
    const file = join(box.dir, `${host.name}.resolv.conf`)
    writeFileSync(file, resolvConf)
    const mount = ['unshare', '--mount', 'sh', '-c', 'mount --bind "$0" /etc/resolv.conf && exec "$@"', file]
    return { ...on(host), within: [...host.within, ...mount] }
  }

  test('merges the partitions that form when all hosts restart on new addresses while DNS is stale', async () => {
    publish()
    await lanNameServer()
    const hosts = hostsOn(world, lan, 4)
    const before = await box.fleet(4, index => resolving(hosts[index]!, `nameserver ${NAME_SERVER}\n`))
    await allSeeAlive(before)
    for (const daemon of before) daemon.kill('SIGTERM')
    await Promise.all(before.map(daemon => daemon.exited()))
    const moved = hosts.map((host, index) => {
      host.run('ip', 'addr', 'flush', 'dev', 'eth0')
      host.run('ip', 'addr', 'add', `${addressOf(100 + index)}/24`, 'dev', 'eth0')
      return addressOf(100 + index)
    })
    const restart = (...indexes: number[]) =>
      Promise.all(indexes.map(index => before[index]!.restart({ join: [`${NAME}:${PORT}`] })))
    const linked = (island: typeof before) =>
      eventually('an island to form', () => island.every(daemon => daemon.log().includes('"event":"member-join"')))

    // Form two partitions: each pair of hosts restarts while DNS lists only that pair and the other pair is
    // unreachable.
    for (const host of hosts.slice(0, 2)) host.deafTo(...moved.slice(2))
    publish(...moved.slice(0, 2))
    const first = await restart(0, 1)
    await linked(first)
    publish(...moved.slice(2))
    const second = await restart(2, 3)
    await linked(second)
    await allSee(second, { n2: 'alive', n3: 'alive' })

    publish(addressOf(0), ...moved)
    for (const host of hosts) host.hearAll()
    await allSeeAlive([...first, ...second], 45)
  })

  test('--lan-only queries a name server on the LAN, never a local forwarder', async () => {
    publish(addressOf(0))
    const [seed, host] = hostsOn(world, lan, 2) as [Host, Host]
    const [askedOnLan, askedOfStub] = await Promise.all([lanNameServer(), nameServer(host, '127.0.0.53')])
    const stub = 'search fleet.test\nnameserver 127.0.0.53\n'
    // The address in the invite is unreachable, so the second host can join only through the DNS name.
    const first = await box.start({ ...on(seed), init: true, flags: ['--advertise', `10.77.0.200:${PORT}`] })
    const { token } = await first.json<{ token: string }>('invite')
    const second = await box.start({ ...resolving(host, stub), join: [`seeds:${PORT}`, token], flags: ['--lan-only'] })
    const { stderr } = await second.ctl('join', `${NAME}:${PORT}`)
    expect(askedOfStub()).toEqual([])
    expect(stderr).toContain('the resolver 127.0.0.53 runs on this host and may forward DNS queries')

    resolving(host, `${stub}nameserver ${NAME_SERVER}\n`)
    await allSeeAlive([first, second])
    expect(askedOnLan()).toContain(NAME)
    expect(askedOfStub()).toEqual([])

    await second.restart({ flags: [] })
    await eventually('the forwarder to be asked without --lan-only', () => askedOfStub().includes(NAME))
  })
})
