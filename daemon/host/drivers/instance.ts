import { randomBytes } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Digest, FleetError, type Health, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { createChecks } from './checks.ts'
import type { InstanceConfig } from './config.ts'
import type { Driver, HookAnswer } from './driver.ts'
import { fixedSettings } from './driver.ts'
import { askHook } from './hooks.ts'
import { type InstanceFile, openInstanceFile } from './instance-record.ts'
import { createSlots } from './slots.ts'
import type { DriverInit, Kin } from './slotted.ts'
import { runStep } from './step.ts'

/** How often it is looked how the new host does, while there is one. Milliseconds. */
const LOOK = 500
const COPY_AGAIN = 5_000
/** How long a new host that has its own image waits for a copy of the one before: nobody may have that any more. Milliseconds. */
const PATIENCE = 20_000

/**
 * The `instance` driver: what is replaced is the host. A flip has the operator's command launch another, made from the new image; how that one does is what
 * counts from then on. Only `retire` ends this host. What was launched is on disk before the command runs, and until it is ended, so that none is forgotten.
 */
export function createInstanceDriver(config: InstanceConfig, init: DriverInit): Driver {
  const { directory, layer, log } = init
  const kin = init.kin as Kin
  const slots = createSlots(directory, () => config.keep)
  const life = new AbortController()
  const staging = createSerialQueue()
  const turns = createSerialQueue()
  const made = kin.launched?.image ?? config.image
  let file: InstanceFile
  let listener: () => void = () => undefined
  let timer: NodeJS.Timeout | undefined
  let told = ''
  /** Every host keeps a copy of what it was made from, and a new one of what was there before: they may leave with the old hosts. */
  let copied = kin.launched === undefined

  const environment = (image: Digest | undefined): Record<string, string> => ({
    ...config.env,
    FLEET_NODE: init.node,
    FLEET_LAYER: layer,
    FLEET_IMAGE: image ?? '',
    FLEET_IMAGE_CURRENT: made ?? '',
    FLEET_SLOT: '',
  })
  const checks = createChecks(config.checks, () => listener())

  const copy = async ({ image, previous }: NonNullable<Kin['launched']>): Promise<void> => {
    const { signal } = life
    while (!signal.aborted) {
      try {
        await kin.fetch(image, signal)
        break
      } catch (error) {
        log.warn({ err: error }, `layer ${layer}: this host has no copy of its own image yet`)
        await sleep(COPY_AGAIN, undefined, { signal }).catch(() => undefined)
      }
    }
    const before = previous === null ? undefined : kin.fetch(previous, signal).catch(() => undefined)
    await Promise.race([before, sleep(PATIENCE, undefined, { signal, ref: false }).catch(() => undefined)])
    copied = true
    listener()
  }

  const heir = (): { node: NodeId | undefined; health: Health; reason: string } | undefined => {
    const { launch } = file.get()
    if (launch === null) return undefined
    const { host, image } = launch
    const member = kin.find(host)
    if (member === undefined)
      return { node: undefined, health: 'unknown', reason: `the new host, ${host}, has not joined yet` }
    const { id: node, status } = member
    if (status !== 'alive') return { node, health: 'failing', reason: `the new host, ${host}, is ${status}` }
    const runs = member.layers.find(found => found.layer === layer)?.digest
    if (runs !== image)
      return {
        node,
        health: 'unknown',
        reason: `the new host, ${host}, has yet to say that it runs ${image.slice(0, 12)}${runs ? `; it runs ${runs.slice(0, 12)}` : ''}`,
      }
    const how = member.reason === '' ? `is ${member.health}` : `says: ${member.reason}`
    return { node, health: member.health, reason: `the new host, ${host}, ${how}` }
  }

  const watch = (): void => {
    clearInterval(timer)
    if (file.get().launch !== null && !life.signal.aborted)
      timer = setInterval(() => {
        const now = JSON.stringify(heir())
        if (now === told) return
        told = now
        listener()
      }, LOOK)
    listener()
  }

  const inTurn = <T>(signal: AbortSignal | undefined, step: () => Promise<T>): Promise<T> =>
    turns(async () => {
      if (life.signal.aborted) throw new FleetError('unavailable', `layer ${layer}: the daemon is stopping`)
      signal?.throwIfAborted()
      return step()
    })

  const hook = (name: 'ready' | 'drain' | 'undrain', image: Digest, signal: AbortSignal): Promise<HookAnswer> =>
    askHook(name, config.hooks, { cwd: directory, env: environment(image), signal }, log)

  const terminate = (host: string, signal?: AbortSignal): Promise<void> =>
    runStep(config.terminate, {
      ...{ name: 'terminate', cwd: directory, log, env: { ...environment(made), FLEET_HOST: host } },
      ...(signal === undefined ? {} : { signal }),
    })

  return {
    start: () =>
      inTurn(undefined, async () => {
        await mkdir(directory, { recursive: true, mode: 0o755 })
        file = await openInstanceFile(join(directory, 'instance.json'))
        await slots.load()
        await slots.sweep()
        checks.reset({ cwd: directory, env: environment(made) })
        if (made !== undefined) void copy({ image: made, previous: kin.launched?.previous ?? null })
        watch()
      }),

    async stop() {
      life.abort()
      clearInterval(timer)
      await staging(async () => undefined)
      await turns(async () => checks.stop())
    },

    stage: ({ digest }, unpack, signal) =>
      staging(async () => {
        const either = AbortSignal.any([signal, life.signal])
        either.throwIfAborted()
        await slots.fill(digest, target => unpack(target, either), either)
      }),

    ready: (image, signal) => hook('ready', image, signal),
    async drain(image, signal) {
      try {
        await file.change(({ launch, ...rest }) => ({ ...rest, launch: launch && { ...launch, drained: true } }))
      } catch (error) {
        // On a full disk it is asked again, like a hook that is busy.
        return { answer: 'busy', reason: toFleetError(error).message }
      }
      return hook('drain', image, signal)
    },

    undrain: signal =>
      inTurn(signal, async () => {
        const { launch } = file.get()
        const image = made ?? launch?.image
        // In service first: what takes its place may have done some of its work. Where there is nothing, an operator has drained the host.
        if (image !== undefined && (launch === null || launch.drained)) {
          const { answer, reason } = await hook('undrain', image, signal)
          if (answer !== 'ok') throw new FleetError('unavailable', reason)
        }
        if (launch === null) return
        await terminate(launch.host)
        kin.forget(launch.host)
        await file.change(record => ({ ...record, launch: null }))
        watch()
      }),

    flip: (image, signal) =>
      inTurn(signal, async () => {
        const slot = slots.find(image)
        if (slot === undefined)
          throw new FleetError(
            'not-found',
            `no slot of layer ${layer} holds image ${image.slice(0, 12)}; stage it first`,
          )
        const before = file.get().launch
        if (before !== null && before.image !== image)
          throw new FleetError('refused', `${before.host} was launched with another image and has to be ended first`)
        const host =
          before?.host ?? `${kin.name.replace(/-[0-9a-f]{6}$/, '').slice(0, 56)}-${randomBytes(3).toString('hex')}`
        if (before === null) await file.change(record => ({ ...record, launch: { host, image, drained: false } }))
        const cwd = join(directory, 'slots', slot)
        const replaces = kin.ask({ host, image, previous: made ?? null })
        const env = { ...environment(image), FLEET_HOST: host, FLEET_REPLACES: replaces, FLEET_DIRECTORY: cwd }
        await runStep(config.launch, { name: 'launch', cwd, log, env })
        log.info({ layer, host }, `layer ${layer}: host ${host} is launched beside this one`)
        watch()
      }),
    settle: async () => undefined,
    restoreSettings: async () => undefined,
    settings: () => fixedSettings(config),
    restartedFor: () => undefined,

    current: () => ({
      digest: made,
      slot: undefined,
      previous: kin.launched?.previous ?? undefined,
      directory: undefined,
      since: file.get().since,
      marks: file.get().marks,
    }),
    mark: change => file.change(record => ({ ...record, marks: [...change(record.marks)].slice(0, 16) })),
    // A host is open to whoever may log in to it.
    open: async () => undefined,
    output: async bytes => (await kin.story()).slice(-bytes),
    slots: () => slots.list(),
    holds: () => slots.list().flatMap(({ digest }) => digest ?? []),
    state: () => ({ state: 'running', reason: 'this host runs', pid: undefined }),
    health() {
      if (!copied) return { health: 'unknown', reason: 'it has yet to get a copy of the image that it was made from' }
      return checks.health()
    },
    onHealth(next) {
      listener = next
      next()
    },
    surge: { heir, retire: signal => inTurn(signal, () => terminate(kin.name)) },
  }
}
