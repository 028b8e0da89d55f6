import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { mkdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { sandbox } from '../../test/support/daemons.ts'
import { eventually } from '../../test/support/wait.ts'
import { type Build, buildImage } from '../builds.ts'
import { type Fetcher, fetcherOf } from '../fetching.ts'
import type { Hosts, Node } from './hosts.ts'
import { torrent } from './torrent.ts'

/** A way to bring one file from the seed to all receivers. */
export interface Contender {
  readonly name: string
  /** Sets up the hosts. The result's `fetch` downloads and verifies the whole file on one receiver. */
  start(hosts: Hosts, file: string, dir: string): Promise<Started>
}

export interface Started {
  fetch(receiver: Node, index: number): Promise<unknown>
  /** Returns the ids of the processes that transfer the file, so that their CPU time can be reported. */
  pids?(): number[]
  close(): Promise<void>
}

const run = promisify(execFile)
const LONG = { timeout: 900_000 }

/** Runs a fleetd daemon on each host. Each receiver tells its own daemon to fetch the image. */
export const daemonsOf = (build: Build): Contender => ({
  name: build.name,
  async start({ seed, receivers }, file) {
    const box = await sandbox()
    try {
      const nodes = [seed, ...receivers]
      const daemons = await box.fleet(nodes.length, index => ({
        program: build.fleetd,
        within: nodes[index]!.host.within,
        listen: [`${nodes[index]!.address}:7946`],
        port: 7946,
        flags: ['--profile', 'lan', '--log-level', 'info'],
      }))
      const digest = await buildImage(build, box, daemons[0]!, file)
      const fetchers: Fetcher[] = []
      for (const daemon of daemons) fetchers.push(await fetcherOf(daemon))
      return {
        fetch: (_, index) => fetchers[index + 1]!(digest),
        pids: () => daemons.map(daemon => daemon.process.pid!),
        close: () => box.close(),
      }
    } catch (error) {
      await box.close()
      throw error
    }
  },
})

/** BitTorrent through aria2, with a tracker on the seed host, DHT disabled, and otherwise default settings. */
export const aria2: Contender = {
  name: 'aria2',
  async start({ seed, receivers }, file, dir) {
    const tracker = serve(seed, file)
    const children = [tracker]
    const announce = `http://${seed.address}:8080/announce`
    const meta = join(dir, 'bench.torrent')
    writeFileSync(meta, await torrent(file, announce))
    const options = (node: Node, folder: string): string[] => [
      ...['--dir', folder, '--listen-port', '6881', '--bt-external-ip', node.address, '--file-allocation=none'],
      ...['--enable-dht=false', '--enable-dht6=false', '--bt-enable-lpd=false', '--bt-tracker-interval=2'],
      ...['--summary-interval=0', '--console-log-level=error', '--no-conf', '--quiet'],
    ]
    const spawned = (node: Node, folder: string, ...more: string[]): ChildProcess => {
      mkdirSync(folder, { recursive: true })
      const [program, ...args] = [...node.host.within, 'aria2c', ...options(node, folder), ...more, meta]
      const child = spawn(program!, args, { stdio: ['ignore', 'ignore', 'inherit'] })
      children.push(child)
      return child
    }
    await reachable(receivers[0]!, `http://${seed.address}:8080/ready`)
    spawned(seed, join(file, '..'), '--seed-ratio=0.0', '--check-integrity=true')
    await eventually('the seed to announce itself', async () =>
      (await get(receivers[0]!, `http://${seed.address}:8080/peers`)).includes(seed.address),
    )
    return {
      // Use a hook to learn when the file is complete and verified. aria2 does not exit at that point, because it keeps
      // seeding, as fleetd does.
      async fetch(node, index) {
        const folder = join(dir, `aria2-${index}`)
        const done = join(dir, `aria2-${index}.done`)
        const hook = join(dir, 'done.sh')
        writeFileSync(hook, '#!/bin/sh\ntouch "$(dirname "$3").done"\n', { mode: 0o755 })
        spawned(node, folder, '--seed-ratio=0.0', '--on-bt-download-complete', hook)
        await eventually(`receiver ${index} to be complete`, () => statSync(done, { throwIfNoEntry: false }), {
          seconds: 900,
          everyMs: 50,
        })
      },
      pids: () => children.filter(child => child !== tracker).map(({ pid }) => pid!),
      close: () => end(children),
    }
  },
}

/** Plain HTTP: every receiver downloads the file from the seed. */
export const http: Contender = {
  name: 'http',
  async start({ seed, receivers }, file, dir) {
    const server = serve(seed, file)
    await reachable(receivers[0]!, `http://${seed.address}:8080/ready`)
    return {
      fetch: (receiver, index) => curl(receiver, `http://${seed.address}:8080/file`, join(dir, `http-${index}`)),
      close: () => end([server]),
    }
  },
}

/**
 * A baseline that measures the capacity of the emulated links. Every host starts with the file and sends a copy to the
 * next host, which discards the data. The traffic equals that of a perfect swarm, but nothing is encrypted, verified or
 * stored.
 */
export const links: Contender = {
  name: 'links',
  async start({ seed, receivers }, file) {
    const senders = [seed, ...receivers.slice(0, -1)]
    const servers = senders.map(sender => serve(sender, file))
    const urlOf = (index: number, path: string): string => `http://${senders[index]!.address}:8080/${path}`
    for (const [index, receiver] of receivers.entries()) await reachable(receiver, urlOf(index, 'ready'))
    return {
      fetch: (receiver, index) => curl(receiver, urlOf(index, 'file'), '/dev/null'),
      close: () => end(servers),
    }
  },
}

function curl({ host }: Node, url: string, to: string): Promise<unknown> {
  const [program, ...args] = [...host.within, 'curl', '-sSf', '-o', to, url]
  return run(program!, args, LONG)
}

/** Starts serve.ts on a host, as both the BitTorrent tracker and the HTTP file server. */
function serve({ host }: Node, file: string): ChildProcess {
  const [program, ...args] = [
    ...host.within,
    process.execPath,
    '--import',
    'tsx',
    join(import.meta.dirname, 'serve.ts'),
  ]
  return spawn(program!, [...args, file], { stdio: ['ignore', 'ignore', 'inherit'] })
}

async function get({ host }: Node, url: string): Promise<string> {
  const [program, ...args] = [...host.within, 'curl', '-sSf', '--max-time', '2', url]
  return (await run(program!, args)).stdout
}

async function reachable(from: Node, url: string): Promise<void> {
  await eventually(`${url} to answer`, () => get(from, url).catch(() => undefined), { seconds: 20 })
}

async function end(children: readonly ChildProcess[]): Promise<void> {
  await Promise.all(
    children.map(child => {
      if (child.exitCode !== null || child.signalCode !== null) return undefined
      const gone = new Promise(resolve => child.once('exit', resolve))
      child.kill('SIGKILL')
      return gone
    }),
  )
}
