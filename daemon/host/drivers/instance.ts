import { randomBytes } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Digest, FleetError, type Health, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { DriverInit, Succession } from './base-driver.ts'
import { createChecks } from './checks/checks.ts'
import type { InstanceConfig } from './config.ts'
import type { Driver, HookAnswer } from './driver.ts'
import { fixedSettings } from './driver.ts'
import { runLayerHook } from './hooks.ts'
import { runInstallCommand } from './install-command.ts'
import { type InstanceFile, openInstanceFile } from './instance-record.ts'
import { createSlots } from './slots/slots.ts'

/** How often the successor's health is polled. */
const POLL_INTERVAL_MS = 500
const FETCH_RETRY_MS = 5_000
/** How long a new host waits for a copy of the previous image, which no member may have any more. */
const PREVIOUS_IMAGE_TIMEOUT_MS = 20_000

/**
 * The `instance` driver, which replaces the whole host. A flip runs the operator's command to launch a successor from
 * the new image, and the successor's health then decides the rollout. Only `retire` terminates this host. The successor
 * is recorded on disk before the command runs, so that a crash cannot leak a host.
 */
export function createInstanceDriver(config: InstanceConfig, init: DriverInit): Driver {
  const { directory, layer, log } = init
  const succession = init.kin as Succession
  const slots = createSlots(directory, () => config.keep)
  const life = new AbortController()
  const staging = createSerialQueue()
  const steps = createSerialQueue()
  const hostImage = succession.launched?.image ?? config.image
  let file: InstanceFile
  let listener: () => void = () => undefined
  let timer: NodeJS.Timeout | undefined
  let lastReported = ''
  /** A new host fetches its own image and the previous one, whose replicas may vanish with the old hosts. */
  let copied = succession.launched === undefined

  const environment = (image: Digest | undefined): Record<string, string> => ({
    ...config.env,
    FLEET_NODE: init.node,
    FLEET_LAYER: layer,
    FLEET_IMAGE: image ?? '',
    FLEET_IMAGE_CURRENT: hostImage ?? '',
    FLEET_SLOT: '',
  })
  const checks = createChecks(config.checks, () => listener())

  const copy = async ({ image, previous }: NonNullable<Succession['launched']>): Promise<void> => {
    const { signal } = life
    while (!signal.aborted) {
      try {
        await succession.fetch(image, signal)
        break
      } catch (error) {
        log.warn({ err: error }, `layer ${layer}: failed to fetch this host's own image; retrying`)
        await sleep(FETCH_RETRY_MS, undefined, { signal }).catch(() => undefined)
      }
    }
    const before = previous === null ? undefined : succession.fetch(previous, signal).catch(() => undefined)
    await Promise.race([
      before,
      sleep(PREVIOUS_IMAGE_TIMEOUT_MS, undefined, { signal, ref: false }).catch(() => undefined),
    ])
    copied = true
    listener()
  }

  const successorStatus = (): { node: NodeId | undefined; health: Health; reason: string } | undefined => {
    const { launch } = file.get()
    if (launch === null) return undefined
    const { host, image } = launch
    const member = succession.find(host)
    if (member === undefined)
      return { node: undefined, health: 'unknown', reason: `the new host, ${host}, has not joined yet` }
    const { id: node, status } = member
    if (status !== 'alive') return { node, health: 'failing', reason: `the new host, ${host}, is ${status}` }
    const runs = member.layers.find(found => found.layer === layer)?.digest
    if (runs !== image)
      return {
        node,
        health: 'unknown',
        reason: `the new host, ${host}, has not yet reported image ${image.slice(0, 12)}${runs ? `; it runs ${runs.slice(0, 12)}` : ''}`,
      }
    const how = member.reason === '' ? `is ${member.health}` : `reports: ${member.reason}`
    return { node, health: member.health, reason: `the new host, ${host}, ${how}` }
  }

  const watch = (): void => {
    clearInterval(timer)
    if (file.get().launch !== null && !life.signal.aborted)
      timer = setInterval(() => {
        const now = JSON.stringify(successorStatus())
        if (now === lastReported) return
        lastReported = now
        listener()
      }, POLL_INTERVAL_MS)
    listener()
  }

  const serialized = <T>(signal: AbortSignal | undefined, step: () => Promise<T>): Promise<T> =>
    steps(async () => {
      if (life.signal.aborted) throw new FleetError('unavailable', `layer ${layer}: the daemon is stopping`)
      signal?.throwIfAborted()
      return step()
    })

  const hook = (name: 'ready' | 'drain' | 'undrain', image: Digest, signal: AbortSignal): Promise<HookAnswer> =>
    runLayerHook(name, config.hooks, { cwd: directory, env: environment(image), signal }, log)

  const terminate = (host: string, signal?: AbortSignal): Promise<void> =>
    runInstallCommand(config.terminate, {
      ...{ name: 'terminate', cwd: directory, log, env: { ...environment(hostImage), FLEET_HOST: host } },
      ...(signal === undefined ? {} : { signal }),
    })

  return {
    start: () =>
      serialized(undefined, async () => {
        await mkdir(directory, { recursive: true, mode: 0o755 })
        file = await openInstanceFile(join(directory, 'instance.json'), init.files)
        await slots.load()
        await slots.sweep()
        checks.reset({ cwd: directory, env: environment(hostImage) })
        if (hostImage !== undefined) void copy({ image: hostImage, previous: succession.launched?.previous ?? null })
        watch()
      }),

    async stop() {
      life.abort()
      clearInterval(timer)
      await staging(async () => undefined)
      await steps(async () => checks.stop())
    },

    stage: ({ digest }, unpack, signal) =>
      staging(async () => {
        const either = AbortSignal.any([signal, life.signal])
        either.throwIfAborted()
        await slots.fill(digest, (target, donor) => unpack(target, either, donor), either)
      }),

    ready: (image, signal) => hook('ready', image, signal),
    async drain(image, signal) {
      try {
        await file.change(({ launch, ...rest }) => ({ ...rest, launch: launch && { ...launch, drained: true } }))
      } catch (error) {
        // On a full disk, answer `busy` so that the drain is retried.
        return { answer: 'busy', reason: toFleetError(error).message }
      }
      return hook('drain', image, signal)
    },

    undrain: signal =>
      serialized(signal, async () => {
        const { launch } = file.get()
        const image = hostImage ?? launch?.image
        // Undrain before terminating the successor, which may be serving already. With no successor, an operator
        // drained this host.
        if (image !== undefined && (launch === null || launch.drained)) {
          const { answer, reason } = await hook('undrain', image, signal)
          if (answer !== 'ok') throw new FleetError('unavailable', reason)
        }
        if (launch === null) return
        await terminate(launch.host)
        succession.forget(launch.host)
        await file.change(record => ({ ...record, launch: null }))
        watch()
      }),

    drainHost: async signal =>
      hostImage === undefined ? { answer: 'ok', reason: 'nothing is installed yet' } : hook('drain', hostImage, signal),
    halt: async () => undefined,
    async undrainHost(_options, signal) {
      // A host that has handed over to its successor stays drained.
      if (hostImage === undefined || file.get().launch?.drained === true) return
      const { answer, reason } = await hook('undrain', hostImage, signal)
      if (answer !== 'ok') throw new FleetError('unavailable', reason)
    },

    flip: (image, signal) =>
      serialized(signal, async () => {
        const slot = slots.find(image)
        if (slot === undefined)
          throw new FleetError(
            'not-found',
            `no slot of layer ${layer} holds image ${image.slice(0, 12)}; stage it first`,
          )
        const before = file.get().launch
        if (before !== null && before.image !== image)
          throw new FleetError(
            'refused',
            `host ${before.host} was launched with another image and must be terminated first`,
          )
        const host =
          before?.host ??
          `${succession.name.replace(/-[0-9a-f]{6}$/, '').slice(0, 56)}-${randomBytes(3).toString('hex')}`
        if (before === null) await file.change(record => ({ ...record, launch: { host, image, drained: false } }))
        const cwd = join(directory, 'slots', slot)
        const replaces = succession.createToken({ host, image, previous: hostImage ?? null })
        const env = { ...environment(image), FLEET_HOST: host, FLEET_REPLACES: replaces, FLEET_DIRECTORY: cwd }
        await runInstallCommand(config.launch, { name: 'launch', cwd, log, env })
        log.info({ layer, host }, `layer ${layer}: launched host ${host} to replace this one`)
        watch()
      }),
    settle: async () => undefined,
    restoreSettings: async () => undefined,
    settings: () => fixedSettings(config),
    restartedFor: () => undefined,

    current: () => ({
      digest: hostImage,
      slot: undefined,
      previous: succession.launched?.previous ?? undefined,
      directory: undefined,
      since: file.get().since,
      marks: file.get().marks,
    }),
    mark: change => file.change(record => ({ ...record, marks: [...change(record.marks)].slice(0, 16) })),
    // There is no sealed slot to make writable.
    open: async () => undefined,
    output: async bytes => (await succession.auditTail()).slice(-bytes),
    slots: () => slots.list(),
    holds: () => slots.list().flatMap(({ digest }) => digest ?? []),
    state: () => ({ state: 'running', reason: 'this host is running', pid: undefined }),
    health() {
      if (!copied)
        return { health: 'unknown', reason: 'this host has not yet fetched the image that it was launched from' }
      return checks.health()
    },
    onHealth(next) {
      listener = next
      next()
    },
    surge: { successor: successorStatus, retire: signal => serialized(signal, () => terminate(succession.name)) },
  }
}
