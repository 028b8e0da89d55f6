import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import {
  type Digest,
  FleetError,
  type Health,
  type Launch,
  type LayerStatus,
  type NodeId,
  type Random,
} from '../../../protocol/index.ts'
import type { Shell } from '../../base/command.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { writeDurably } from '../../base/state/index.ts'
import { type Checks, createChecks } from './checks.ts'
import type { CommonConfig } from './config.ts'
import type { ActiveSettings, Driver, FlipOptions, HookAnswer, ProgramState } from './driver.ts'
import { fixedSettings } from './driver.ts'
import { askHook } from './hooks.ts'
import { makeWritable } from './slot-tree.ts'
import { createSlots, type Slots } from './slots.ts'

export interface DriverInit {
  readonly layer: string
  /** The layer's own directory. */
  readonly directory: string
  readonly node: NodeId
  readonly random: Random
  readonly log: Logger
  /** Milliseconds of a clock that never goes back; that of the process unless given. */
  readonly now?: () => number
  /** Ends this daemon, so that another is started in its place. Nothing that it runs ends with it. */
  readonly restart?: () => void
  /** Given to layers that are the host itself. */
  readonly kin?: Kin
}

/** What a host knows of the one that it was launched in the place of, and of the one that is launched in its own. */
export interface Kin {
  /** This host's name towards the commands that launch and end hosts. */
  readonly name: string
  /** How this layer's host came to be; undefined where no other launched it. */
  readonly launched: Pick<Launch, 'image' | 'previous'> | undefined
  /** What the new host has to show, so that it is known to be the one: `FLEET_REPLACES`. */
  ask(launch: Pick<Launch, 'host' | 'image' | 'previous'>): string
  /** The member that was launched under this name in the place of this host. */
  find(host: string): Relative | undefined
  /** It was ended: it is not to be missed. */
  forget(host: string): void
  /** Brings an image to this host. */
  fetch(image: Digest, signal: AbortSignal): Promise<void>
  /** What this host has done, as its audit log has it, which goes with its disks: the end of it. */
  story(): Promise<string>
}

export interface Relative {
  readonly id: NodeId
  readonly status: string
  readonly health: Health
  readonly reason: string
  readonly layers: readonly LayerStatus[]
}

/** What a kind of driver does with its slots. Steps wait for one another; all may be repeated. */
export interface Runner {
  /** Takes up what runs in the current slot, or starts it; ends what is left where nothing is to run. */
  start(): Promise<void>
  /** Nothing is asked of it afterwards. */
  stop(leaveRunning: boolean): Promise<void>
  /** Runs what is current afresh. */
  restart(): Promise<void>
  /** Makes the slot with this image current, by `slots.use`, and runs it. A slot holds it. */
  flip(image: Digest, signal: AbortSignal, options: FlipOptions): Promise<void>
  /** For a runner whose settings depend on the image. Without it, the layer's configuration always applies. */
  readonly perImage?: PerImageSettings
  settle?(failed: boolean): Promise<void>
  /** Ends what a flip has begun and not done: `image` is still current, and is to stay. */
  mend?(image: Digest): Promise<void>
  /** What is to be done with an image besides unpacking it, before it can be run. */
  prepare?(image: Digest, directory: string, signal: AbortSignal): Promise<void>
  /** `run` tells one start from the next: what checks saw of an earlier one says nothing of this one. */
  state(): ProgramState & { readonly run: number }
  output(bytes: number): Promise<string>
}

export interface PerImageSettings {
  /** Those of the current slot. */
  active(): ActiveSettings & Pick<CommonConfig, 'checks' | 'hooks' | 'keep'>
  /** How hooks and checks about `image` run. Undefined until the program's user and secrets were found. */
  shell(image: Digest): Shell | undefined
  /** Rejects if this host cannot run the image, before a slot is given up for it. */
  verify(image: Digest, signal: AbortSignal): Promise<void>
  restore(): Promise<void>
  healthChanged(health: Health): void
}

/** What a runner is given. */
export interface Surroundings {
  readonly slots: Slots
  /** The FLEET_ variables that describe the layer, for commands about an image. */
  variables(image: Digest | undefined): Record<string, string>
  /** The same, and the `env` of the layer's configuration. */
  environment(image: Digest | undefined): Record<string, string>
  /** `state` says something else than before. */
  changed(): void
  /** Runs a step that the runner starts by itself, after those that are under way. */
  inTurn(step: () => Promise<void>): Promise<void>
}

/** The part of a driver that is the same for all: slots, staging, hooks, checks, and that one step waits for the other. */
export function createSlotted(
  config: CommonConfig,
  init: DriverInit,
  createRunner: (surroundings: Surroundings) => Runner,
): Driver {
  const { directory, layer, log } = init
  const slots = createSlots(directory, () => active().keep)
  const life = new AbortController()
  // Fetching and unpacking may take an hour; going back must not wait for it.
  const staging = createSerialQueue()
  const turns = createSerialQueue()
  let listener: () => void = () => undefined
  let checkedRun: number | undefined

  const restartFile = join(directory, 'restarted-for')
  let restartedFor: Digest | undefined

  const variables = (image: Digest | undefined): Record<string, string> => ({
    FLEET_NODE: init.node,
    FLEET_LAYER: layer,
    FLEET_IMAGE: image ?? '',
    FLEET_IMAGE_CURRENT: slots.current().digest ?? '',
    FLEET_SLOT: slots.current().slot ?? '',
  })
  const environment = (image: Digest | undefined): Record<string, string> => ({ ...config.env, ...variables(image) })

  const configured = { ...config, ...fixedSettings(config) }
  const active: PerImageSettings['active'] = () => runner.perImage?.active() ?? configured
  const shellFor = (image: Digest, cwd: string): Shell | undefined =>
    runner.perImage === undefined ? { cwd, env: environment(image) } : runner.perImage.shell(image)

  const health: Driver['health'] = () => {
    if (slots.current().digest === undefined) return { health: 'unknown', reason: 'nothing is installed' }
    const { state, reason } = runner.state()
    if (state !== 'running') return { health: 'failing', reason }
    return checks?.health() ?? { health: 'unknown', reason: "its checks cannot run; see the daemon's log" }
  }
  const notify = (): void => {
    runner.perImage?.healthChanged(health().health)
    listener()
  }

  let checks: Checks | undefined
  const runner = createRunner({
    slots,
    variables,
    environment,
    inTurn: step => inTurn(undefined, step),
    changed() {
      const { state, run } = runner.state()
      const { directory: cwd, digest } = slots.current()
      // The results of an earlier run say nothing about this one.
      if (state !== 'running' || run !== checkedRun) {
        checks?.stop()
        checks = undefined
        checkedRun = undefined
      }
      const shell = cwd === undefined || digest === undefined ? undefined : shellFor(digest, cwd)
      if (state === 'running' && checks === undefined && shell !== undefined) {
        checkedRun = run
        checks = createChecks(active().checks, notify)
        checks.reset(shell)
      }
      notify()
    },
  })

  /** Steps that touch what runs wait for one another. */
  const inTurn = <T>(signal: AbortSignal | undefined, step: () => Promise<T>): Promise<T> =>
    turns(async () => {
      if (life.signal.aborted) throw new FleetError('unavailable', `layer ${layer}: the daemon is stopping`)
      signal?.throwIfAborted()
      return step()
    })

  const hook = async (name: 'ready' | 'drain' | 'undrain', image: Digest, signal: AbortSignal): Promise<HookAnswer> => {
    const { directory: cwd } = slots.current()
    if (cwd === undefined) return { answer: 'ok', reason: 'nothing is installed yet' }
    const shell = shellFor(image, cwd)
    if (shell === undefined) return { answer: 'ok', reason: 'the program cannot be started, so it has no hooks' }
    return askHook(name, active().hooks, { ...shell, signal }, log)
  }

  return {
    start: () =>
      inTurn(undefined, async () => {
        await mkdir(directory, { recursive: true, mode: 0o755 })
        restartedFor = (await readFile(restartFile, 'utf8').catch(() => undefined)) as Digest | undefined
        for (const slot of await slots.load()) {
          log.error({ slot }, `slot ${slot} of layer ${layer} is gone from ${directory}; it counts as empty`)
        }
        await runner.start()
        for (const path of await slots.sweep())
          log.warn({ path }, `${path} belongs to another user and is in nobody's use any more: delete it as root`)
      }),

    async stop({ leaveRunning }) {
      life.abort()
      await staging(async () => undefined)
      await turns(async () => {
        checks?.stop()
        await runner.stop(leaveRunning)
      })
    },

    stage: ({ digest }, unpack, signal) =>
      staging(async () => {
        const either = new AbortController()
        const abort = (): void => either.abort()
        const ends = [signal, life.signal]
        for (const end of ends) end.addEventListener('abort', abort, { once: true })
        try {
          for (const end of ends) end.throwIfAborted()
          await runner.perImage?.verify(digest, either.signal)
          const fill = async (target: string): Promise<void> => {
            await unpack(target, either.signal)
            await runner.prepare?.(digest, target, either.signal)
          }
          await slots.fill(digest, fill, either.signal)
        } finally {
          for (const end of ends) end.removeEventListener('abort', abort)
        }
      }),

    ready: (image, signal) => hook('ready', image, signal),
    drain: (image, signal) => hook('drain', image, signal),

    undrain: signal =>
      inTurn(signal, async () => {
        const { digest } = slots.current()
        if (digest !== undefined) await runner.mend?.(digest)
        const { hooks } = active()
        if (hooks.undrain !== undefined && digest !== undefined) {
          const { answer, reason } = await hook('undrain', digest, signal)
          if (answer !== 'ok') throw new FleetError('unavailable', reason)
        } else if (hooks.drain !== undefined && digest !== undefined) await runner.restart()
      }),

    flip: (image, signal, options = {}) =>
      inTurn(signal, async () => {
        if (slots.find(image) === undefined) {
          const name = `image ${image.slice(0, 12)}`
          throw new FleetError('not-found', `no slot of layer ${layer} holds ${name}; it has to be staged first`)
        }
        const { keepSettings = false, restartFor = restartedFor } = options
        const runs = slots.current().slot === slots.find(image) && runner.state().state === 'running'
        if (!runs || (active().changed && !keepSettings)) await runner.flip(image, signal, options)
        else if (restartFor !== restartedFor) await runner.restart()
        if (restartFor === undefined || restartFor === restartedFor) return
        await writeDurably(restartFile, restartFor)
        restartedFor = restartFor
      }),
    restoreSettings: () => inTurn(undefined, async () => runner.perImage?.restore()),
    settings: active,
    restartedFor: () => restartedFor,
    settle: (failed = false) => inTurn(undefined, async () => runner.settle?.(failed)),

    current: () => slots.current(),
    output: bytes => runner.output(bytes),
    mark: change => slots.mark(change),
    async open() {
      const { directory } = slots.current()
      if (directory === undefined) throw new FleetError('not-found', `nothing is installed in layer ${layer} yet`)
      await makeWritable(directory)
    },
    slots: () => slots.list(),
    holds: () => slots.list().flatMap(({ digest }) => digest ?? []),
    state: () => {
      const { state, reason, pid } = runner.state()
      return { state, reason, pid }
    },
    health,
    onHealth(next) {
      listener = next
      next()
    },
  }
}
