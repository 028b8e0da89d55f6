// A host with its own network, /etc and /run, on which the real resolver and ingress can take their usual addresses.
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { privatePodman, writeFiles } from './containers.ts'
import { startDocker } from './docker.ts'
import { ability, type Need } from './needs.ts'

const ROOT = join(import.meta.dirname, '../..')

export const ISOLATED_HOST_NEEDS: readonly Need[] = [
  ...['root', 'ip', 'nsenter', 'perl'],
  ability('network and mount namespaces', 'unshare --net --mount true'),
]

const START = `
  ip link set lo up
  mkdir "$0/upper" "$0/work"
  mount -t overlay overlay -o "lowerdir=/etc,upperdir=$0/upper,workdir=$0/work" /etc
  mount -t tmpfs -o mode=755 tmpfs /run
  echo ready
  exec cat`

/** `within` is a command prefix that enters the host. The host ends with this process. */
export async function startIsolatedHost(directory: string): Promise<{ pid: number; within: string[]; close(): void }> {
  mkdirSync(directory, { recursive: true })
  const holder = spawn('unshare', ['--net', '--mount', 'sh', '-ec', START, directory], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  await once(holder.stdout, 'data')
  return {
    pid: holder.pid!,
    within: ['nsenter', `--target=${holder.pid}`, '--net', '--mount'],
    close: () => void holder.kill(),
  }
}

export const spawnWithin = ([program, ...prefix]: readonly string[], ...command: string[]): ChildProcess =>
  spawn(program!, [...prefix, ...command], { stdio: ['pipe', 'pipe', 'inherit'] })

export type HostKind = 'program' | 'podman' | 'docker'

/** Starts an isolated host with a container engine of its own, or none. At most one may have podman at a time. */
export async function startEngineHost(
  kind: HostKind,
  directory: string,
): Promise<{ pid: number; within: readonly string[]; close(): unknown }> {
  if (kind === 'docker') {
    const docker = await startDocker()
    // Break podman's configuration, because the daemon would otherwise prefer podman to Docker.
    await writeFiles(directory, { 'broken.conf': '[' })
    return { ...docker, within: [...docker.within, `CONTAINERS_CONF=${join(directory, 'broken.conf')}`] }
  }
  const closePodman = kind === 'podman' ? await privatePodman() : undefined
  const host = await startIsolatedHost(directory)
  return {
    ...host,
    async close() {
      if (kind === 'podman') runWithin(host.within, 'podman', 'rm', '--all', '--force', '--time=0')
      host.close()
      await closePodman?.()
    },
  }
}

export const runWithin = ([program, ...prefix]: readonly string[], ...command: string[]): string =>
  execFileSync(program!, [...prefix, ...command], { encoding: 'utf8', stdio: 'pipe' })

/** Starts fleetd-resolver for the daemon at `socket`. The host must have its own /etc. */
export function startResolver(within: readonly string[], socket: string): ChildProcess {
  runWithin(within, 'perl', join(ROOT, 'packaging/debian/share/resolver-interface'), 'add')
  return spawnWithin(within, process.execPath, join(ROOT, 'dist/fleetd-resolver.js'), socket)
}
