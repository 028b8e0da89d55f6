import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll } from 'vitest'
import { busyboxImage, type Files, privatePodman, tarOf, writeFiles } from '../../support/containers.ts'
import { type Daemon, type DaemonOptions, type Sandbox, sandbox } from '../../support/daemons.ts'
import { startDocker } from '../../support/docker.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, PATIENT, webFleet } from './fleet.ts'

export const ENGINE_KINDS = ['podman', "podman's socket", 'docker', 'docker with userns-remap'] as const
export type EngineKind = (typeof ENGINE_KINDS)[number]

export interface ContainerRelease {
  /**
   * The shell script that the container runs. If the script does not call `exit`, the container then waits for SIGTERM.
   */
  readonly script?: string
  readonly files?: Files
  readonly config?: object
  readonly run?: object
  readonly rollout?: object
  readonly preDeploy?: string
  readonly jobs?: object
  readonly data?: object
  readonly interpolate?: boolean
}

interface RunningEngine {
  /** A command prefix that makes the daemon use this engine. */
  readonly within: readonly string[]
  close(): Promise<void>
}

/** Starts podman's API service on a socket, which is how fleetd's Debian package uses podman. */
async function startPodmanService(socket: string): Promise<RunningEngine> {
  const closePodman = await privatePodman({ hasNetwork: false })
  const service = spawn('podman', ['system', 'service', '--time=0', `unix://${socket}`], {
    cwd: dirname(socket),
    stdio: 'ignore',
  })
  const exited = once(service, 'exit')
  await eventually("podman's socket", () => existsSync(socket))
  const close = async (): Promise<void> => {
    service.kill('SIGKILL')
    await exited
    await closePodman()
  }
  return { within: ['env', `CONTAINER_HOST=unix://${socket}`], close }
}

async function startEngine(kind: EngineKind, dir: string): Promise<RunningEngine> {
  if (kind === 'podman') return { within: [], close: await privatePodman({ hasNetwork: false }) }
  if (kind === "podman's socket") return startPodmanService(join(dir, 'podman.sock'))
  const docker = await startDocker({ remapsUsers: kind !== 'docker' })
  // Break podman's configuration, because the daemon would otherwise prefer podman to Docker.
  await writeFiles(dir, { 'broken.conf': '[' })
  return { within: [...docker.within, `CONTAINERS_CONF=${join(dir, 'broken.conf')}`], close: docker.close }
}

/** Sets up a one-host fleet with the given engine for a `describe` block. Each app gets the volume `state:/state`. */
export function useEngineHost(kind: EngineKind, options: Partial<DaemonOptions> = {}) {
  let box: Sandbox
  let host: Daemon
  let closeEngine: () => Promise<void>
  beforeAll(async () => {
    box = await sandbox()
    const { within, close } = await startEngine(kind, box.dir)
    closeEngine = close
    ;[host] = await webFleet(box, 1, () => ({ within, ...options }))
  }, 180_000)
  afterAll(async () => {
    // Stop the daemon first, or it would restart its containers.
    host.kill('SIGKILL')
    await host.exited()
    await closeEngine()
    await box.close()
  }, 120_000)
  const inState = (app: string, file: string): string => join(host.dir, 'data', app, 'volumes/state', file)

  return {
    daemon: () => host,
    operatorKey: () => box.operatorKey,
    async restartDaemon(changes?: Partial<DaemonOptions>): Promise<void> {
      host = await host.restart(changes)
    },
    state: (app: string, file: string) => readFile(inState(app, file), 'utf8'),
    touch: (app: string, file: string) => writeFile(inState(app, file), ''),
    remove: (app: string, file: string) => rm(inState(app, file)),
    async deploy(name: string, release: ContainerRelease, ...flags: string[]) {
      const { script = '', files = {}, config, run, rollout = PATIENT, ...keys } = release
      const Cmd = ['/bin/busybox', 'sh', '-ec', `trap 'exit 0' TERM\n${script}\nsleep 3600 & wait`]
      const apps = join(box.dir, 'apps', name)
      await writeFiles(apps, { 'image.tar': await tarOf(await busyboxImage(files, { Cmd, ...config })) })
      const file = {
        name,
        source: 'oci-archive:image.tar',
        run: { volumes: ['state:/state'], ...run },
        rollout,
        ...keys,
      }
      return deploy(host, apps, file, ...flags)
    },
  }
}
