import {
  type DriftReport,
  type Evidence,
  FleetError,
  type Millis,
  millis,
  type NodeId,
  type NodeOrder,
  type Random,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { type Taint, taintsOf, tooOldAt } from '../../../rollout/index.ts'
import { LOG_TAIL_BYTES, shrinkToLimit, withContent } from '../evidence/index.ts'
import { createScanner, type Scanner, type ScannerInit } from './scanner.ts'
import { createTainter, type MonitoredLayer, type TainterInit } from './tainter.ts'

/** The maximum timer delay. Delays are capped because very long ones overflow, and because the clock may jump. */
const MAX_DELAY_MS = 60 * 60_000

/** An operating system image that failed, and that the host has rolled back from. */
type LeftImage = Pick<Evidence, 'image' | 'version'>

/**
 * Taints a slot if its files differ from its image, it is too old, or an operator orders it. The monitor does not do
 * the reinstall itself.
 */
export interface DriftMonitor {
  /** Starts watching a layer, or updates the settings of a layer that is already watched. */
  watch(slot: MonitoredLayer): void
  /** Taints a layer's current slot, so that it is reinstalled. Throws `not-found` if nothing is installed. */
  taint(layer: string, taint: Omit<Taint, 'at'>): Promise<void>
  /**
   * Applies a taint or hotfix order that the caller has verified to be for this node. Throws `refused` or `not-found`.
   */
  order(order: Statement<NodeOrder>): Promise<void>
  report(): Pick<DriftReport, 'layers'>
  /** Scans all layers for drift now, and reads every file. */
  scan(signal: AbortSignal): Promise<void>
  /**
   * Collects evidence before a slot is replaced, including a drift scan if the slot is tainted. Returns undefined if
   * nothing is installed. The layer need not be watched yet.
   */
  evidence(
    layer: MonitoredLayer,
    cause: Evidence['cause'],
    reason: string,
    signal: AbortSignal,
    left?: LeftImage,
  ): Promise<Evidence | undefined>
  /** Lists the reasons (such as `drift` or `age`) for which this node's current slots are marked for reinstallation. */
  taints(): string[]
  stop(): Promise<void>
}

export interface DriftMonitorInit extends TainterInit, ScannerInit {
  readonly node: NodeId
  readonly name: string
  readonly random: Random
}

export function createDriftMonitor(init: DriftMonitorInit): DriftMonitor {
  const slots: MonitoredLayer[] = []
  const { node, now, latest, log } = init
  const stopping = new AbortController()
  const tainter = createTainter(init)
  const scanner = createScanner(init, tainter)
  const timers = new Map<string, NodeJS.Timeout>()
  const nextScan = new Map<string, number>()

  const until = (slot: MonitoredLayer): Millis | null => {
    const { since, digest } = slot.driver.current()
    const { maxAge } = slot.driver.settings()
    if (maxAge === undefined || since === undefined || digest === undefined) return null
    return tooOldAt(since, maxAge, node, slot.name)
  }

  const taintIfTooOld = async (slot: MonitoredLayer): Promise<void> => {
    const end = until(slot)
    if (end === null || latest() < end) return
    await tainter.taint(slot, {
      why: 'age',
      reason: `the installed copy of the image is due for reinstallation (maxAge); it has run since ${new Date(slot.driver.current().since!).toISOString()}`,
      by: '',
      due: millis(0),
    })
  }

  /** Runs the age check, and the drift scan if it is due. */
  const runDueChecks = async (slot: MonitoredLayer): Promise<void> => {
    await taintIfTooOld(slot)
    if (now() >= nextScan.get(slot.name)!) {
      await scanner.scan(slot, 'routine', stopping.signal)
      nextScan.set(slot.name, now() + slot.driver.settings().drift.every)
    }
  }
  const schedule = (slot: MonitoredLayer): void => {
    if (stopping.signal.aborted) return
    const end = until(slot) ?? Number.POSITIVE_INFINITY
    const aged = slot.driver.current().taints.some(({ why }) => why === 'age')
    const next = Math.min(nextScan.get(slot.name)!, aged ? Number.POSITIVE_INFINITY : end + now() - latest())
    const timer = setTimeout(
      () =>
        runDueChecks(slot)
          .catch(error =>
            log.error({ err: error, layer: slot.name }, 'failed to check if a layer has drifted or exceeded maxAge'),
          )
          .finally(() => schedule(slot)),
      Math.min(MAX_DELAY_MS, Math.max(1_000, next - now())),
    )
    clearTimeout(timers.get(slot.name))
    timers.set(slot.name, timer.unref())
  }

  const report = (): Pick<DriftReport, 'layers'> => ({
    layers: slots.map(slot => {
      const { digest, since, taints } = slot.driver.current()
      return {
        layer: slot.name,
        image: digest ?? null,
        version: digest === undefined ? null : slot.labelOf(),
        since: since ?? null,
        until: until(slot),
        marks: [...taints],
        compared: digest === undefined ? null : scanner.lastResult(slot),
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
    taint: async (layer, added) => tainter.taint(slotOf(layer), added),
    async order(order) {
      const { body } = order
      const chosen =
        body.layer === null ? slots.filter(({ driver }) => driver.current().digest !== undefined) : [slotOf(body.layer)]
      if (chosen.length === 0)
        throw new FleetError('refused', 'cannot apply the taint or hotfix order: this node has no installed layers')
      await tainter.apply(order, chosen)
    },
    report,
    async scan(signal) {
      const either = AbortSignal.any([signal, stopping.signal])
      for (const slot of slots) await scanner.scan(slot, 'full', either)
    },
    evidence: (layer, cause, reason, signal, left) =>
      collectEvidence(init, scanner, layer, { cause, reason, ...left }, signal),
    taints: () => taintsOf(slots.flatMap(({ driver }) => driver.current().taints)),
    async stop() {
      stopping.abort()
      for (const timer of timers.values()) clearTimeout(timer)
      await scanner.idle()
    },
  }
}

async function collectEvidence(
  init: DriftMonitorInit,
  scanner: Scanner,
  monitored: MonitoredLayer,
  { cause, reason, image, version }: Pick<Evidence, 'cause' | 'reason'> & Partial<LeftImage>,
  signal: AbortSignal,
): Promise<Evidence | undefined> {
  const { node, now, log } = init
  const { name: layer, driver, labelOf } = monitored
  const { directory, ...current } = driver.current()
  const digest = image ?? current.digest
  const slot = image === undefined ? current.slot : (driver.slots().find(each => each.digest === image)?.name ?? '')
  if (digest === undefined || (driver.surge === undefined && slot === undefined)) return undefined
  let drift: Evidence['drift'] = null
  if (cause === 'marked' && directory !== undefined)
    drift = await scanner
      .diff(monitored, digest, directory, signal)
      .then(found => withContent(found, directory))
      .catch(error => {
        log.warn(
          { layer, reason: toFleetError(error).message },
          'drift scan failed; saving the evidence bundle without the list of changed files',
        )
        return null
      })
  const isCandidate = image !== undefined && image === driver.overlap?.candidate()
  const isLeft = image !== undefined && !isCandidate
  const health = (isCandidate ? driver.judgedHealth?.() : undefined) ?? driver.health()
  const { state, reason: why } = isLeft
    ? { state: 'stopped', reason: 'the host no longer runs this image' }
    : driver.state()
  return shrinkToLimit({
    format: 'fleetd/evidence/1',
    node,
    name: init.name,
    layer,
    image: digest,
    version: version ?? labelOf(),
    slot: slot ?? '',
    at: now(),
    cause,
    reason: reason.slice(0, 2048),
    program: { state, reason: why.slice(0, 2048) },
    health: isLeft ? { health: 'failing', reason: 'the image did not pass its trial boot' } : health,
    log: await driver.output(LOG_TAIL_BYTES).catch(() => ''),
    drift,
  })
}
