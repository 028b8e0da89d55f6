import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Digest, FleetError, toFleetError } from '../../../protocol/index.ts'
import type { DriverInit, Succession } from './base-driver.ts'
import { createChecks } from './checks/checks.ts'
import type { InstanceConfig } from './config.ts'
import { type Driver, fixedSettings, type HookAnswer, notRemovable } from './driver.ts'
import { runLayerHook } from './hooks.ts'
import { type InstanceFile, openInstanceFile } from './instance-record.ts'
import { createSlots } from './slots/slots.ts'
import { createStepQueues } from './step-queues.ts'
import { createSuccessorHost } from './successor-host.ts'

const FETCH_RETRY_MS = 5_000
/** How long a new host tries to fetch the previous image. The time is limited, as all copies may be gone. */
const PREVIOUS_IMAGE_TIMEOUT_MS = 20_000

/**
 * The `instance` driver, which replaces the whole host. A flip runs the operator's command to launch a successor from
 * the new image. The successor's health then decides whether the update succeeded. Only `retire` terminates this host.
 * The successor is recorded on disk before the command runs, so that a crash cannot leave an untracked host running.
 */
export function createInstanceDriver(config: InstanceConfig, init: DriverInit): Driver {
  const { directory, layer, log } = init
  const succession = init.succession as Succession
  const slots = createSlots(directory, () => config.keep)
  const queues = createStepQueues(layer)
  const { inTurn } = queues
  const hostImage = succession.launched?.image ?? config.image
  let file: InstanceFile
  let listener: () => void = () => undefined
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

  const copy = async (image: Digest): Promise<void> => {
    await fetchOwnImages(succession, image, queues.stopping, init)
    copied = true
    listener()
  }

  const hook = (
    name: 'ready' | 'drain' | 'undrain',
    image: Digest | undefined,
    signal: AbortSignal,
  ): Promise<HookAnswer> => runLayerHook(name, config.hooks, { cwd: directory, env: environment(image), signal }, log)

  const successorHost = createSuccessorHost(config, init, {
    image: hostImage,
    file: () => file,
    environment,
    stopping: queues.stopping,
    onChange: () => listener(),
  })

  return {
    start: () =>
      inTurn(undefined, async () => {
        await mkdir(directory, { recursive: true, mode: 0o755 })
        file = await openInstanceFile(join(directory, 'instance.json'), init.files)
        await slots.load()
        await slots.sweep()
        checks.reset({ cwd: directory, env: environment(hostImage) })
        if (hostImage !== undefined) void copy(hostImage)
        successorHost.watch()
      }),

    stop: () => queues.stop(async () => checks.stop()),

    stage: ({ digest }, unpack, signal) =>
      queues.stage(signal, either => slots.fill(digest, (target, donor) => unpack(target, either, donor), either)),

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
      inTurn(signal, async () => {
        const { launch } = file.get()
        const image = hostImage ?? launch?.image
        // Undrain this host before terminating the successor, which may already be serving. Also undrain if there is no
        // successor, which means that an operator drained this host.
        if (launch === null || launch.drained) {
          const { answer, reason } = await hook('undrain', image, signal)
          if (answer !== 'ok') throw new FleetError('unavailable', reason)
        }
        if (launch !== null) await successorHost.abandon(launch.host)
      }),

    drainHost: signal => hook('drain', hostImage, signal),
    halt: async () => undefined,
    async undrainHost(_options, signal) {
      // A host that has handed over to its successor stays drained.
      if (file.get().launch?.drained === true) return
      const { answer, reason } = await hook('undrain', hostImage, signal)
      if (answer !== 'ok') throw new FleetError('unavailable', reason)
    },

    flip: (image, signal) =>
      inTurn(signal, async () => {
        const cwd = slots.directoryOf(image)
        if (cwd === undefined)
          throw new FleetError(
            'not-found',
            `cannot launch a replacement host for layer ${layer}: image ${image.slice(0, 12)} is not unpacked in any of the layer's slots`,
          )
        await successorHost.launch(image, cwd)
      }),
    remove: () => Promise.reject(notRemovable(layer)),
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
      taints: file.get().marks,
    }),
    changeTaints: change => file.change(record => ({ ...record, marks: [...change(record.marks)].slice(0, 16) })),
    // Do nothing: this layer is the host itself, so it has no read-only slot directory to make writable.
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
    surge: { successor: successorHost.status, retire: signal => inTurn(signal, successorHost.retire) },
  }
}

/**
 * On a newly launched host, fetches the image that it runs and the previous image. Otherwise all copies of these images
 * could vanish when the old hosts are terminated.
 */
async function fetchOwnImages(
  succession: Succession,
  image: Digest,
  signal: AbortSignal,
  { layer, log }: DriverInit,
): Promise<void> {
  const previous = succession.launched?.previous ?? null
  while (!signal.aborted) {
    try {
      await succession.fetch(image, signal)
      break
    } catch (error) {
      log.warn({ err: error }, `layer ${layer}: failed to fetch the image that this host was launched from; retrying`)
      await sleep(FETCH_RETRY_MS, undefined, { signal }).catch(() => undefined)
    }
  }
  const before = previous === null ? undefined : succession.fetch(previous, signal).catch(() => undefined)
  await Promise.race([
    before,
    sleep(PREVIOUS_IMAGE_TIMEOUT_MS, undefined, { signal, ref: false }).catch(() => undefined),
  ])
}
