import type { Logger } from 'pino'
import {
  type DriftReport,
  type Evidence,
  FleetError,
  type LayerDrift,
  type MarkOrder,
  type Millis,
  millis,
  type NodeId,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { driftOf, type ImageStore, type SlotMark, taintsOf, tooOldAt, withMark } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { AuditWriter } from '../../cluster/audit/index.ts'
import type { DriverHealth, DriverSlots, DriverSteps } from '../drivers/index.ts'
import { LOG_TAIL_BYTES, shrinkToLimit, withContent } from '../evidence/index.ts'
import { createReadPace } from './read-limiter.ts'

/** The read rate of a drift scan. It takes about 1% of a disk and of a core. */
const SCAN_BYTES_PER_SECOND = 8 * 1024 * 1024
/** The longest timer delay. Very long delays overflow, and the clock may jump. */
const MAX_DELAY_MS = 60 * 60_000
const MAX_HOTFIX_MS = 7 * 86_400_000

/** A layer of this host, as the drift monitor sees it. */
export interface MonitoredLayer {
  readonly name: string
  readonly driver: DriverSlots & DriverHealth & Pick<DriverSteps, 'surge'>
  labelOf(): string | null
  /** Called when the slot's taints change. */
  marked(): void
}

/** Taints slots that have drifted, are too old or are named by an operator. It does not replace them. */
export interface DriftMonitor {
  /** Starts watching a slot, or applies its new settings. */
  watch(slot: MonitoredLayer): void
  /** Taints a layer's current slot, so that it is reinstalled. Throws `not-found` if nothing is installed. */
  mark(layer: string, mark: Omit<SlotMark, 'at'>): Promise<void>
  /**
   * Applies a taint or hotfix order that the caller has verified to be for this node. Throws `refused` or `not-found`.
   */
  order(order: Statement<MarkOrder>): Promise<void>
  report(): Pick<DriftReport, 'layers'>
  /** Scans all layers for drift now. */
  scan(signal: AbortSignal): Promise<void>
  /**
   * Collects evidence before a slot is replaced, with a drift scan if it is tainted. Undefined if nothing is installed.
   */
  evidence(layer: string, cause: Evidence['cause'], reason: string, signal: AbortSignal): Promise<Evidence | undefined>
  /** The kinds of taint on this node's slots. */
  taints(): string[]
  stop(): Promise<void>
}

export function createDriftMonitor(init: {
  readonly node: NodeId
  readonly name: string
  readonly store: ImageStore
  readonly note: AuditWriter
  /** Pins an image against garbage collection while `work` runs. */
  readonly during: <T>(image: NonNullable<LayerDrift['image']>, work: () => Promise<T>) => Promise<T>
  readonly now: () => Millis
  /** The trusted clock, which decides when a hotfix expires. */
  readonly latest: () => Millis
  readonly random: Random
  readonly log: Logger
}): DriftMonitor {
  const slots: MonitoredLayer[] = []
  const { node, note, now, latest, log } = init
  const stopping = new AbortController()
  const scans = createSerialQueue()
  const compared = new Map<string, NonNullable<LayerDrift['compared']>>()
  const timers = new Map<string, NodeJS.Timeout>()
  const nextScan = new Map<string, number>()

  const mark = async (slot: MonitoredLayer, added: Omit<SlotMark, 'at'>): Promise<void> => {
    const before = slot.driver.current().marks.find(({ why }) => why === added.why)
    if (before?.reason === added.reason && before.due === added.due) return
    await slot.driver.mark(marks => withMark(marks, { ...added, at: latest() }))
    log.warn({ layer: slot.name, why: added.why }, `layer ${slot.name} is tainted: ${added.reason}`)
    note({
      kind: added.why === 'drift' || added.why === 'hotfix' ? added.why : 'taint',
      subject: slot.name,
      by: added.by,
      text: added.reason,
      detail: { layer: slot.name, why: added.why, state: 'on', image: slot.driver.current().digest ?? '' },
    })
    slot.marked()
  }

  const compare = (slot: MonitoredLayer, signal: AbortSignal): Promise<void> =>
    scans(async () => {
      signal.throwIfAborted()
      const { digest, directory, slot: name, marks } = slot.driver.current()
      if (digest === undefined || directory === undefined) return
      // A slot under a hotfix is expected to differ.
      if (marks.some(({ why }) => why === 'hotfix')) return
      try {
        const drift = await init.during(digest, () =>
          driftOf(init.store, digest, directory, {
            signal,
            ignore: slot.driver.settings().drift.ignore,
            pace: createReadPace(SCAN_BYTES_PER_SECOND, signal),
          }),
        )
        // The slot may have been replaced, or opened for a hotfix, during the scan.
        const after = slot.driver.current()
        if (after.slot !== name || after.marks.some(({ why }) => why === 'hotfix')) return
        compared.set(slot.name, { at: now(), ...drift, differences: [...drift.differences], error: null })
        if (drift.total === 0) return
        const some = drift.differences.slice(0, 4).map(({ path, what }) => `${path} (${what})`)
        const writes = drift.differences.some(({ what }) => what === 'extra')
        const advice = writes
          ? '; programs should write data to $FLEET_DATA, and scratch files to their "writable" paths'
          : ''
        const more = drift.total > some.length ? ` and ${drift.total - some.length} more` : ''
        await mark(slot, {
          why: 'drift',
          reason: `slot ${name} differs from its image: ${some.join(', ')}${more}${advice}`.slice(0, 1024),
          by: '',
          due: millis(0),
        })
      } catch (error) {
        if (signal.aborted) return
        const { message } = toFleetError(error)
        log.warn({ layer: slot.name, reason: message }, `failed to scan layer ${slot.name} for drift`)
        const none = { files: 0, bytes: 0, differences: [], total: 0 }
        compared.set(slot.name, { at: now(), ...none, error: message.slice(0, 1024) })
      }
    })

  const until = (slot: MonitoredLayer): Millis | null => {
    const { since, digest } = slot.driver.current()
    const { maxAge } = slot.driver.settings()
    if (maxAge === undefined || since === undefined || digest === undefined) return null
    return tooOldAt(since, maxAge, node, slot.name)
  }

  const taintIfTooOld = async (slot: MonitoredLayer): Promise<void> => {
    const end = until(slot)
    if (end === null || latest() < end) return
    await mark(slot, {
      why: 'age',
      reason: `the slot has exceeded its maximum age; it has run since ${new Date(slot.driver.current().since!).toISOString()}`,
      by: '',
      due: millis(0),
    })
  }

  /** Runs the age check, and the drift scan if it is due. */
  const runDueChecks = async (slot: MonitoredLayer): Promise<void> => {
    await taintIfTooOld(slot)
    if (now() >= nextScan.get(slot.name)!) {
      await compare(slot, stopping.signal)
      nextScan.set(slot.name, now() + slot.driver.settings().drift.every)
    }
  }
  const schedule = (slot: MonitoredLayer): void => {
    if (stopping.signal.aborted) return
    const end = until(slot) ?? Number.POSITIVE_INFINITY
    const aged = slot.driver.current().marks.some(({ why }) => why === 'age')
    const next = Math.min(nextScan.get(slot.name)!, aged ? Number.POSITIVE_INFINITY : end + now() - latest())
    const timer = setTimeout(
      () =>
        runDueChecks(slot)
          .catch(error => log.error({ err: error, layer: slot.name }, 'failed to check a slot for drift and age'))
          .finally(() => schedule(slot)),
      Math.min(MAX_DELAY_MS, Math.max(1_000, next - now())),
    )
    clearTimeout(timers.get(slot.name))
    timers.set(slot.name, timer.unref())
  }

  const report = (): Pick<DriftReport, 'layers'> => ({
    layers: slots.map(slot => {
      const { digest, since, marks } = slot.driver.current()
      return {
        layer: slot.name,
        image: digest ?? null,
        version: digest === undefined ? null : slot.labelOf(),
        since: since ?? null,
        until: until(slot),
        marks: [...marks],
        compared: compared.get(slot.name) ?? null,
      }
    }),
  })

  const slotOf = (layer: string | null): MonitoredLayer => {
    const slot = slots.find(({ name }) => name === layer)
    if (slot === undefined) throw new FleetError('not-found', `this node has no layer ${layer ?? ''}`)
    if (slot.driver.current().digest === undefined)
      throw new FleetError('not-found', `nothing is installed in layer ${layer ?? ''} yet`)
    return slot
  }

  return {
    watch(slot) {
      if (!slots.includes(slot)) slots.push(slot)
      // Jitter, so that nodes that started together do not all scan at once.
      const soon = now() + init.random.int(slot.driver.settings().drift.every)
      nextScan.set(slot.name, Math.min(soon, nextScan.get(slot.name) ?? soon))
      schedule(slot)
    },
    mark: async (layer, added) => mark(slotOf(layer), added),
    async order({ body, signers }) {
      const by = signers.join(' ')
      const chosen =
        body.layer === null ? slots.filter(({ driver }) => driver.current().digest !== undefined) : [slotOf(body.layer)]
      if (chosen.length === 0) throw new FleetError('refused', 'this node has no installed layer to replace')
      const [slot] = chosen as [MonitoredLayer]
      switch (body.act) {
        case 'taint':
          for (const each of chosen) await mark(each, { why: 'manual', reason: body.reason, by, due: millis(0) })
          break
        case 'hotfix':
          assertHotfixTime(body.until, latest())
          // Taint first, so that a crash cannot leave the slot writable and untainted.
          await mark(slot, { why: 'hotfix', reason: body.reason, by, due: body.until })
          await slot.driver.open()
          break
        case 'extend':
        case 'clear': {
          const open = slot.driver.current().marks.find(({ why }) => why === 'hotfix')
          if (open === undefined) throw new FleetError('not-found', `layer ${slot.name} has no hotfix`)
          if (body.act === 'extend') assertHotfixTime(body.until, latest())
          const due = body.act === 'clear' ? latest() : body.until
          const why = body.reason === '' ? open.reason : body.reason
          await mark(slot, { why: 'hotfix', reason: why, by, due })
          break
        }
        default:
          throw new FleetError('refused', `${body.act} is not a taint or hotfix order`)
      }
    },
    report,
    async scan(signal) {
      const either = AbortSignal.any([signal, stopping.signal])
      for (const slot of slots) await compare(slot, either)
    },
    async evidence(layer, cause, reason, signal) {
      const { driver, labelOf } = slots.find(({ name }) => name === layer)!
      const { digest, directory, slot } = driver.current()
      if (digest === undefined || (driver.surge === undefined && slot === undefined)) return undefined
      let drift: Evidence['drift'] = null
      if (cause === 'marked' && directory !== undefined)
        drift = await init
          .during(digest, () =>
            driftOf(init.store, digest, directory, {
              signal,
              ignore: driver.settings().drift.ignore,
              pace: createReadPace(SCAN_BYTES_PER_SECOND, signal),
            }),
          )
          .then(found => withContent(found, directory))
          .catch(error => {
            log.warn({ layer, reason: toFleetError(error).message }, 'drift scan failed; saving evidence without it')
            return null
          })
      const { state, reason: why } = driver.state()
      return shrinkToLimit({
        ...{
          format: 'fleetd/evidence/1',
          node,
          name: init.name,
          layer,
          image: digest,
          version: labelOf(),
          slot: slot ?? '',
          at: now(),
        },
        ...{ cause, reason: reason.slice(0, 2048), program: { state, reason: why.slice(0, 2048) } },
        health: driver.health(),
        log: await driver.output(LOG_TAIL_BYTES).catch(() => ''),
        drift,
      })
    },
    taints: () => taintsOf(slots.flatMap(({ driver }) => driver.current().marks)),
    async stop() {
      stopping.abort()
      for (const timer of timers.values()) clearTimeout(timer)
      await scans(async () => undefined)
    },
  }
}

function assertHotfixTime(until: Millis, now: Millis): void {
  if (until <= now) throw new FleetError('refused', "the hotfix's end time is in the past")
  if (until - now > MAX_HOTFIX_MS)
    throw new FleetError(
      'refused',
      'a hotfix lasts seven days at most; build an image for changes that must last longer',
    )
}
