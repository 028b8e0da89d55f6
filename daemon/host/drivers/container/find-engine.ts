import { readFile } from 'node:fs/promises'
import * as z from 'zod'
import { FleetError } from '../../../../protocol/index.ts'
import { call, type Engine } from './engine.ts'
import { remappedRanges } from './id-map.ts'

/**
 * The minimum engine versions. Podman 3.0 is the first to report rootless mode in `info` and to support `cp` over the
 * API socket. Docker 20.10 is the first with `run --pull`.
 */
const OLDEST = { podman: '3.0', docker: '20.10' } as const

const PODMAN_SERVICE = 'unix:///run/podman/podman.sock'
const INSTALL_ENGINE = `install podman or docker for fleetd's user (at least podman ${OLDEST.podman} or Docker ${OLDEST.docker})`
const RESTART_PODMAN =
  'fleetd uses podman through its service: see why that fails with "journalctl -u podman.service -u podman.socket", ' +
  'and restart it with "systemctl restart podman.socket podman.service"'

const podmanInfo = z.object({
  version: z.object({ Version: z.string() }),
  host: z.object({
    cpus: z.number().optional(),
    serviceIsRemote: z.boolean().default(false),
    networkBackend: z.string().optional(),
    cgroupManager: z.string().optional(),
    cgroupVersion: z.string().optional(),
    cgroupControllers: z.array(z.string()).nullish(),
    security: z.object({ rootless: z.boolean() }).optional(),
  }),
})

const dockerInfo = z.object({
  // Docker clients before version 23 exit with 0 when their daemon is down, and leave this empty.
  ServerVersion: z.string().min(1),
  SecurityOptions: z.array(z.string()).nullish(),
  DockerRootDir: z.string().default(''),
  MemoryLimit: z.boolean().default(false),
  CpuCfsQuota: z.boolean().default(false),
  NCPU: z.number().optional(),
  Runtimes: z.record(z.string(), z.unknown()).nullish(),
})

function describePodman({ version, host }: z.infer<typeof podmanInfo>): Engine {
  const isRootless = host.security?.rootless === true
  // Early podman versions do not list their cgroup controllers, so assume that every controller is available.
  const has = (controller: string): boolean =>
    !(isRootless && host.cgroupVersion === 'v1') &&
    (host.cgroupControllers === undefined || host.cgroupControllers?.includes(controller) === true)
  const canLimit = { memory: has('memory'), cpus: has('cpu') }
  // Podman's default is machine.slice, which systemd stops as soon as a shutdown begins, before fleetd has drained the
  // containers. It never stops system.slice, which is Docker's default.
  const slice = host.cgroupManager === 'systemd' && !isRootless ? { slice: 'system.slice' } : {}
  return {
    name: 'podman',
    version: version.Version,
    isRootless,
    isRemote: host.serviceIsRemote,
    usesCni: host.networkBackend !== 'netavark',
    canLimit,
    cores: host.cpus,
    ...slice,
  }
}

async function describeDocker(info: z.infer<typeof dockerInfo>): Promise<Engine> {
  const has = (option: string): boolean => info.SecurityOptions?.includes(`name=${option}`) === true
  const engine: Engine = {
    name: 'docker',
    version: info.ServerVersion,
    isRootless: has('rootless'),
    canLimit: { memory: info.MemoryLimit, cpus: info.CpuCfsQuota },
    cores: info.NCPU,
    runtimes: info.Runtimes ? Object.keys(info.Runtimes) : undefined,
  }
  // Docker reveals the remapped root's uid and gid only in the name of its data directory, which ends in UID.GID.
  const [, uid, gid] = /\/(\d+)\.(\d+)$/.exec(info.DockerRootDir) ?? []
  if (!has('userns') || uid === undefined) return engine
  const rangesIn = async (file: string, root: number) =>
    remappedRanges(await readFile(file, 'utf8').catch(() => ''), root)
  const [uids, gids] = await Promise.all([rangesIn('/etc/subuid', Number(uid)), rangesIn('/etc/subgid', Number(gid))])
  return { ...engine, idMap: { uids, gids } }
}

/** Queries an engine's version and capabilities. Throws if it is missing, too old or not responding. */
export async function probeEngine(name: Engine['name']): Promise<Engine> {
  const answer = await call({ name }, ['info', '--format={{json .}}']).catch((error: Error) => {
    const isMissing = (error.cause as NodeJS.ErrnoException | undefined)?.code === 'ENOENT'
    throw isMissing ? new Error(`${name} is not installed`) : error
  })
  const engine = await describe(name, answer.toString()).catch(() => undefined)
  if (engine === undefined)
    throw new Error(
      name === 'docker'
        ? "the docker daemon does not answer, or fleetd's user is not in the docker group"
        : 'cannot parse the output of "podman info"',
    )
  if (isOlderThan(engine, OLDEST[name])) throw new Error(`${name} ${engine.version} is too old`)
  return engine
}

async function describe(name: Engine['name'], answer: string): Promise<Engine> {
  const info: unknown = JSON.parse(answer)
  return name === 'podman' ? describePodman(podmanInfo.parse(info)) : describeDocker(dockerInfo.parse(info))
}

/** Whether the engine is older than `wanted`. False for a non-numeric version, such as a development build. */
export const isOlderThan = ({ version }: Pick<Engine, 'version'>, wanted: string): boolean =>
  /^\d+\.\d+/.test(version) && version.localeCompare(wanted, 'en', { numeric: true }) < 0

/** Returns the first container engine that works, trying `preferred` first. Throws `refused` if neither works. */
export async function findEngine(preferred: string | undefined): Promise<Engine> {
  const problems: string[] = []
  let remedy = INSTALL_ENGINE
  for (const name of preferred === 'docker' ? (['docker', 'podman'] as const) : (['podman', 'docker'] as const)) {
    try {
      return await probeEngine(name)
    } catch (error) {
      problems.push((error as Error).message)
      if (name === 'podman' && isServiceFailure(error)) remedy = RESTART_PODMAN
    }
  }
  throw new FleetError('refused', `this host has no working container engine (${problems.join('; ')}); ${remedy}`)
}

/** Whether podman's client ran and failed while it was set to use the system's service, as under the package's unit. */
const isServiceFailure = (error: unknown): boolean =>
  error instanceof FleetError && error.code === 'unavailable' && process.env.CONTAINER_HOST === PODMAN_SERVICE
