import { type ChildProcess, execFile, execFileSync, spawn, spawnSync } from 'node:child_process'
import { mkdirSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import type { ImageDiff } from '../../protocol/api/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../test/support/daemons.ts'
import { eventually } from '../../test/support/wait.ts'
import type { Hosts, Node } from '../swarm/hosts.ts'
import { containerOf, storeContainer } from './container.ts'
import type { Pair } from './pairs.ts'
import { tarOf } from './real-pairs.ts'

/** A transfer tool under comparison. It updates an image on a host that has the previous version. */
export interface Contender {
  readonly name: string
  /** The reason why the tool cannot run on this machine, or undefined if it can. */
  readonly missing: string | undefined
  /** Sets up both hosts, and returns a function that transfers the new version. */
  prepare(pair: Pair, dir: string): Promise<() => Promise<unknown>>
  close(): Promise<void>
}

const run = promisify(execFile)
const missing = (...programs: string[]): string | undefined =>
  programs.every(program => spawnSync('sh', ['-c', `command -v ${program}`]).status === 0)
    ? undefined
    : `the Debian package ${programs[0]} is not installed`

export interface Fleetd {
  /** Both hosts have the old version, and the receiver fetches the new version. */
  readonly fetch: Contender
  /** Like `fetch`, but each directory tree is packed as the gzip layer of a container image. */
  readonly container: Contender
  /** Exports a bundle with `image export --since`, imports it on the receiver, and returns its size. */
  bundleBytes(pair: Pair, dir: string): Promise<number>
  /** Returns the output of `image diff` for the most recently measured pair. */
  lastDiff(): Promise<ImageDiff>
  close(): Promise<void>
}

/** Starts one daemon on the sending host and one on the receiving host. */
export async function fleetd({ seed, receivers }: Hosts): Promise<Fleetd> {
  const box: Sandbox = await sandbox()
  const nodes = [seed, receivers[0]!]
  const [sender, receiver] = (await box.fleet(2, index => ({
    within: nodes[index]!.host.within,
    listen: [`${nodes[index]!.address}:7946`],
    port: 7946,
    flags: ['--profile', 'lan', '--log-level', 'info'],
  }))) as [Daemon, Daemon]
  let made = 0
  const onReceiver = async (...args: string[]): Promise<void> => {
    const { code, stderr } = await receiver.ctl('--timeout', '300s', ...args)
    if (code !== 0) throw new Error(stderr)
  }

  type Store = (daemon: Daemon, path: string, name: string, version: string) => Promise<string>
  const build =
    ({ kind }: Pair): Store =>
    async (daemon, path, name, version) => {
      const args = ['image', 'build', path, '--kind', kind, '--name', name, '--version', version]
      return (await daemon.json<{ digest: string }>('--timeout', '120s', ...args)).digest
    }
  const storeBoth = async (store: Store, before: string, after: string) => {
    // Remove the images of earlier measurements. Otherwise the receiver would reuse their chunks and fetch fewer bytes.
    const { images } = await receiver.json<{ images: { digest: string }[] }>('image', 'list')
    for (const { digest } of images) await onReceiver('image', 'rm', digest)
    const name = `image${made++}`
    const [old] = await Promise.all([store(sender, before, name, '1'), store(receiver, before, name, '1')])
    const next = await store(sender, after, name, '2')
    return { old, next }
  }
  const contender = (name: string, store: (pair: Pair, dir: string) => Promise<{ next: string }>): Contender => ({
    name,
    missing: undefined,
    async prepare(pair, dir) {
      const { next } = await store(pair, dir)
      return () => onReceiver('image', 'fetch', next)
    },
    close: async () => undefined,
  })
  return {
    fetch: contender('fleetd', pair => storeBoth(build(pair), pair.before, pair.after)),
    container: contender('container', async ({ before, after }, dir) =>
      storeBoth(storeContainer, await containerOf(before, dir), await containerOf(after, dir)),
    ),
    async bundleBytes(pair, dir) {
      const { old, next } = await storeBoth(build(pair), pair.before, pair.after)
      const file = join(dir, 'next.bundle')
      await sender.json('image', 'export', next, '--since', old, '-o', file)
      await onReceiver('image', 'import', file)
      return statSync(file).size
    },
    lastDiff: () => sender.json('image', 'diff', `image${made - 1}:1`, `image${made - 1}:2`),
    close: () => box.close(),
  }
}

/** Returns the size of zstd's patch between the uncompressed tar archives of the two versions. */
export function zstdBytes({ before, after }: Pair, dir: string): number {
  const [old, next] = [tarOf(before, join(dir, 'zstd.1')), tarOf(after, join(dir, 'zstd.2'))]
  return execFileSync('zstd', ['-q', '-12', '--patch-from', old, '-c', next], { maxBuffer: 2 ** 30, stdio: 'pipe' })
    .length
}

/**
 * Updates a copy of the old version from an rsync daemon. Compares files by checksum, because all files in npm packages
 * have the same mtime.
 */
export function rsync({ seed, receivers }: Hosts): Contender {
  let server: ChildProcess | undefined
  return {
    name: 'rsync',
    missing: missing('rsync'),
    async prepare({ before, after }, dir) {
      const [config, copy] = [join(dir, 'rsyncd.conf'), join(dir, 'rsync-out')]
      writeFileSync(config, `use chroot = no\nreverse lookup = no\nuid = 0\ngid = 0\n[next]\npath = ${after}\n`)
      execFileSync('cp', ['-a', before, copy])
      const [command, ...args] = [...seed.host.within, 'rsync', '--daemon', '--no-detach', `--config=${config}`]
      server = spawn(command!, [...args, `--address=${seed.address}`], { stdio: 'ignore' })
      const url = `rsync://${seed.address}/next/`
      await eventually(`${url} to answer`, () => within(receivers[0]!, 'rsync', url).catch(() => undefined))
      return () => within(receivers[0]!, 'rsync', '-az', '--checksum', '--delete', url, copy)
    },
    close: () => end(server),
  }
}

/** Runs casync with its default settings against an HTTP chunk store, using the old version as the seed. */
export function casync({ seed, receivers }: Hosts): Contender {
  let server: ChildProcess | undefined
  return {
    name: 'casync',
    missing: missing('casync'),
    async prepare({ kind, before, after }, dir) {
      const folder = join(dir, 'casync')
      mkdirSync(folder)
      const index = `next.${kind === 'tree' ? 'caidx' : 'caibx'}`
      execFileSync('casync', ['make', `--store=${folder}/default.castr`, join(folder, index), after])
      server = await serve(seed, receivers[0]!, folder, index)
      const url = `http://${seed.address}:8080`
      const args = [`--store=${url}/default.castr`, `--seed=${before}`, `${url}/${index}`, join(dir, 'casync-out')]
      return () => within(receivers[0]!, 'casync', 'extract', ...args)
    },
    close: () => end(server),
  }
}

/** Runs zsync. It only handles single files, so directory trees are transferred as tar archives. */
export function zsync({ seed, receivers }: Hosts): Contender {
  let server: ChildProcess | undefined
  return {
    name: 'zsync',
    missing: missing('zsync', 'zsyncmake'),
    async prepare({ kind, before, after }, dir) {
      const folder = join(dir, 'zsync')
      mkdirSync(folder)
      const asFile = (path: string): string =>
        kind === 'file' ? path : tarOf(path, join(folder, `${basename(path)}.tar`))
      const [old, next] = [asFile(before), asFile(after)]
      execFileSync('ln', [next, join(folder, 'next')])
      const url = `http://${seed.address}:8080`
      execFileSync('zsyncmake', ['-u', `${url}/next`, '-o', join(folder, 'next.zsync'), join(folder, 'next')], {
        stdio: 'ignore',
      })
      server = await serve(seed, receivers[0]!, folder, 'next.zsync')
      return () => within(receivers[0]!, 'zsync', '-q', '-i', old, '-o', join(dir, 'zsync-out'), `${url}/next.zsync`)
    },
    close: () => end(server),
  }
}

const within = ({ host }: Node, ...command: string[]) => {
  const [program, ...args] = [...host.within, ...command]
  return run(program!, args, { timeout: 300_000, maxBuffer: 64 * 2 ** 20 })
}

async function serve(on: Node, reachedFrom: Node, folder: string, path: string): Promise<ChildProcess> {
  const program = join(import.meta.dirname, 'serve.ts')
  const [command, ...args] = [...on.host.within, process.execPath, '--import', 'tsx', program, folder]
  const server = spawn(command!, args, { stdio: ['ignore', 'ignore', 'inherit'] })
  const url = `http://${on.address}:8080/${path}`
  await eventually(`${url} to answer`, () =>
    within(reachedFrom, 'curl', '-sSfI', '--max-time', '2', url).catch(() => undefined),
  )
  return server
}

async function end(child: ChildProcess | undefined): Promise<void> {
  if (child === undefined || child.exitCode !== null || child.signalCode !== null) return
  const gone = new Promise(resolve => child.once('exit', resolve))
  child.kill('SIGKILL')
  await gone
}
