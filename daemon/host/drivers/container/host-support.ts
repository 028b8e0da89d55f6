// Checks, before anything stops, that the host and its engine have what a container's options need.
import { existsSync } from 'node:fs'
import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { FleetError, type RunSettings } from '../../../../protocol/index.ts'
import type { Engine } from './engine.ts'

/** Statically linked inits, which run in any image. Podman only looks for the first, and does not depend on it. */
const INITS = [
  '/usr/libexec/podman/catatonit',
  '/usr/lib/podman/catatonit',
  '/usr/bin/catatonit',
  '/usr/bin/tini-static',
  '/usr/bin/docker-init',
]
const CDI_DIRECTORIES = ['/etc/cdi', '/var/run/cdi']
const NVIDIA_HOOK = 'nvidia-container-runtime-hook'

export const findInit = (): string | undefined => INITS.find(existsSync)

/** Throws `refused`, with the remedy. */
export async function assertSupported(engine: Engine, run: RunSettings): Promise<void> {
  const problem = runtimeProblem(engine, run) ?? (await deviceProblem(run)) ?? (await gpuProblem(engine, run))
  if (problem !== undefined) throw new FleetError('refused', problem)
}

function runtimeProblem(engine: Engine, { init, runtime }: RunSettings): string | undefined {
  if (init && engine.name === 'podman' && findInit() === undefined)
    return 'podman has no init program for "init: true"; install catatonit'
  if (runtime === undefined) return undefined
  if (engine.isRemote === true)
    return `cannot use the runtime ${runtime}: podman's service has one runtime for all containers; remove "runtime", and use "gpus" for a GPU`
  return engine.runtimes?.includes(runtime) === false
    ? `Docker has no runtime ${runtime}; add it to "runtimes" in /etc/docker/daemon.json`
    : undefined
}

async function deviceProblem({ devices = [] }: RunSettings): Promise<string | undefined> {
  const isMissing = (path: string): Promise<boolean> =>
    lstat(path).then(
      () => false,
      (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
    )
  // A systemd unit may have a /dev of its own.
  const isUnit = process.env.INVOCATION_ID !== undefined
  for (const path of devices.filter(device => device.startsWith('/')).map(device => device.split(':')[0]!))
    if ((await isMissing(path)) && (!isUnit || (await isMissing(`/proc/1/root${path}`))))
      return `this host has no device ${path}; attach it, or use placement to choose a host that has it`
  return undefined
}

async function gpuProblem(engine: Engine, { gpus }: RunSettings): Promise<string | undefined> {
  if (gpus === undefined) return undefined
  const specs = await Promise.all(CDI_DIRECTORIES.map(path => readdir(path).catch(() => [])))
  const hasHook = `${process.env.PATH}:/usr/bin`.split(':').some(path => existsSync(join(path, NVIDIA_HOOK)))
  if (specs.flat().length > 0 || (engine.name === 'docker' && hasHook)) return undefined
  const generate = engine.name === 'podman' ? ', and run "nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml"' : ''
  return `${engine.name} cannot give containers a GPU on this host; install the NVIDIA Container Toolkit${generate}`
}
