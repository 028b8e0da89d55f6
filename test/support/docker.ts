// Runs a real Docker engine for one test file. The engine has its own network and mount namespaces, store, socket and
// settings, so its bridge, firewall rules and files do not affect this machine.
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, mkdtemp, rm, rmdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { STATIC_BUSYBOX, writeFiles } from './containers.ts'
import { ability, type Need } from './needs.ts'
import { eventually } from './wait.ts'

export const DOCKER_NEEDS: readonly Need[] = [
  ...['root', 'docker', 'dockerd', 'containerd', 'runc', 'ip', 'nsenter', 'iptables'],
  STATIC_BUSYBOX,
  ability('network and mount namespaces', 'unshare --net --mount true'),
]

/** The host UID to which a container's root user is mapped when `remapsUsers` is set. */
export const REMAPPED_ROOT = 500_000

export interface Docker {
  /** The engine's process, which holds its namespaces. */
  readonly pid: number
  /** Points a client at this engine, from any namespace. */
  readonly env: { readonly DOCKER_HOST: string; readonly DOCKER_CONFIG: string }
  /** A command prefix that sets `env` and enters the engine's namespaces, to reach its published ports and mounts. */
  readonly within: readonly string[]
  /** Runs the `docker` CLI against this engine, and returns its stdout. */
  run(...args: string[]): Promise<string>
  close(): Promise<void>
}

/**
 * The script that starts dockerd in the directory `$0`. It mounts private /etc, /opt and /run directories, because
 * dockerd writes there regardless of its settings.
 */
const START = `
  ip link set lo up
  for path in etc opt; do
    mkdir -p "$0/upper/$path" "$0/work/$path"
    mount -t overlay overlay -o "lowerdir=/$path,upperdir=$0/upper/$path,workdir=$0/work/$path" "/$path"
  done
  mount -t tmpfs -o mode=755 tmpfs /run
  exec dockerd --config-file "$0/daemon.json"`

/** Starts a private Docker engine. `remapsUsers` enables `--userns-remap`. */
export async function startDocker({ remapsUsers = false } = {}): Promise<Docker> {
  const dir = await mkdtemp(join(tmpdir(), 'docker-'))
  await chmod(dir, 0o711)
  const env = { DOCKER_HOST: `unix://${dir}/docker.sock`, DOCKER_CONFIG: join(dir, 'client') }
  const range = `daemon:${REMAPPED_ROOT}:65536\n`
  await writeFiles(dir, {
    'upper/etc/subuid': range,
    'upper/etc/subgid': range,
    'daemon.json': JSON.stringify({
      hosts: [env.DOCKER_HOST],
      'data-root': join(dir, 'data'),
      // The private /run hides systemd, which Docker would otherwise ask for cgroups on a cgroup v2 machine.
      'exec-opts': ['native.cgroupdriver=cgroupfs'],
      // Keeps the containers' cgroups apart from those of other engines, so that `close` can remove them.
      'cgroup-parent': basename(dir),
      ...(remapsUsers ? { 'userns-remap': 'daemon' } : {}),
    }),
  })
  const engine = spawn('unshare', ['--net', '--mount', 'sh', '-ec', START, dir], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let log = ''
  engine.stderr.on('data', chunk => (log += chunk))
  const run = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)('docker', args, { env: { ...process.env, ...env } })).stdout.trim()
  const close = async (): Promise<void> => {
    const containers = await run('ps', '--all', '--quiet').catch(() => '')
    if (containers !== '') await run('rm', '--force', ...containers.split('\n')).catch(() => undefined)
    await stop(engine)
    await removeControlGroups(basename(dir))
    await rm(dir, { recursive: true, force: true, maxRetries: 5 })
  }
  try {
    const isUp = (): boolean => log.includes('API listen on')
    await eventually('dockerd to start', () => isUp() || engine.exitCode !== null, { seconds: 90, seen: () => log })
    if (!isUp()) throw new Error(`dockerd exited with ${engine.exitCode}: ${log.slice(-2000)}`)
  } catch (error) {
    await close()
    throw error
  }
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  return {
    pid: engine.pid!,
    env,
    run,
    close,
    within: ['nsenter', `--target=${engine.pid}`, '--net', '--mount', 'env', ...variables],
  }
}

async function stop(engine: ChildProcess): Promise<void> {
  if (engine.exitCode !== null || engine.signalCode !== null) return
  engine.kill('SIGTERM')
  await once(engine, 'exit')
}

/** Removes the parent cgroup that the engine leaves behind, from every cgroup v1 or v2 hierarchy. */
async function removeControlGroups(name: string): Promise<void> {
  const { stdout } = await promisify(execFile)('find', ['/sys/fs/cgroup', '-type', 'd', '-name', name]).catch(
    (error: { stdout: string }) => error,
  )
  for (const path of stdout.split('\n').filter(Boolean)) await rmdir(path).catch(() => undefined)
}
