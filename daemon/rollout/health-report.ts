import { isDeepStrictEqual } from 'node:util'
import type { SelfReport } from '../../membership/index.ts'
import {
  type Digest,
  type Health,
  type HostTrouble,
  isReachable,
  type LayerStatus,
  LIMITS,
} from '../../protocol/index.ts'
import type { MemberDirectory } from '../cluster/members/directory.ts'
import type { DriftMonitor } from '../host/drift/index.ts'
import type { HostPromises } from '../host/promises/index.ts'
import type { Services } from '../host/services/index.ts'
import type { ImageHints } from '../images/hints.ts'
import type { Images } from '../images/index.ts'
import type { Replicator } from '../images/replicas/index.ts'
import type { LayerView } from './layer/layer.ts'
import { listedLayers } from './layer/layer-limit.ts'
import type { Drains } from './maintenance/drains.ts'
import type { Evacuation } from './placement/evacuation.ts'
import { differsOnlyInSteps, type Incoming, MAX_DELAY_MS, stepDelayMs } from './report-steps.ts'

/** The sources of this node's health report. */
export interface HealthSources {
  readonly layers: readonly LayerView[]
  readonly images: Pick<Images, 'get' | 'servable'>
  readonly hints: Pick<ImageHints, 'tell'>
  readonly replicator: Pick<Replicator, 'kept' | 'inventory' | 'isWhole' | 'isFull'>
  readonly services: Pick<Services, 'states' | 'offered'>
  readonly promises: Pick<HostPromises, 'states'>
  readonly drift: Pick<DriftMonitor, 'taints'>
  readonly drains: Pick<Drains, 'report'>
  readonly evacuation: Pick<Evacuation, 'reason'>
  readonly troubles: { list(): readonly HostTrouble[] }
}

/** Builds this node's health report and gossips it. */
export interface HealthReporter {
  /** Schedules a report. All changes in one turn of the event loop go into a single report. */
  changed(): void
  /** Nothing is reported until this has been called. */
  setSources(sources: HealthSources): void
}

/**
 * A download with at least this many bytes left is announced to the fleet, so that downloading hosts can share chunks.
 */
const LARGE_DOWNLOAD_BYTES = 8 * 1024 * 1024

export function createHealthReporter(directory: MemberDirectory): HealthReporter {
  let sources: HealthSources | undefined
  let reported: SelfReport | undefined
  let isScheduled = false
  /**
   * While a report is being delayed, holds the layers' current update steps and the deadline for sending the report.
   */
  let withheld:
    | { readonly steps: readonly string[]; readonly until: number; readonly timer: NodeJS.Timeout }
    | undefined
  const send = (healthReport: SelfReport): void => {
    clearTimeout(withheld?.timer)
    withheld = undefined
    reported = healthReport
    directory.members()?.setHealthReport(healthReport)
  }
  /**
   * Delays the report by `delayMs` while the updating layers keep making progress. Returns false if the report must be
   * sent now, because a layer is on the same step as at the last call or the deadline has passed.
   */
  const postpone = (delayMs: number): boolean => {
    const [steps, now] = [stepsOf(sources!), performance.now()]
    const hasMoved = steps.length > 0 && !withheld?.steps.some(step => steps.includes(step))
    if (withheld !== undefined && (!hasMoved || now >= withheld.until)) return false
    const until = withheld?.until ?? now + MAX_DELAY_MS
    const sendIfStuck = (): void => {
      if (!postpone(delayMs)) send(healthReportOf(sources!))
    }
    clearTimeout(withheld?.timer)
    withheld = { steps, until, timer: setTimeout(sendIfStuck, Math.min(delayMs, until - now)).unref() }
    return true
  }
  return {
    changed() {
      if (isScheduled) return
      isScheduled = true
      setImmediate(() => {
        isScheduled = false
        if (sources === undefined) return
        const members = directory.members()
        const services = sources.services.offered() ?? []
        if (members !== undefined && !isDeepStrictEqual(services, members.record().services ?? []))
          members.changeRecord({ services })
        const healthReport = healthReportOf(sources)
        const delayMs = stepDelayMs(members?.stats().alive ?? 0)
        const predecessor = members?.record().replaces?.node
        const incoming = incomingOf(sources, healthReport, isReachable(predecessor && directory.find(predecessor)))
        if (reported === undefined || delayMs === 0 || !differsOnlyInSteps(reported, healthReport, incoming))
          return send(healthReport)
        if (isDeepStrictEqual(reported, healthReport)) return
        const whole = reported.images.slice(0, reported.whole)
        for (const image of incoming.images)
          if (!whole.includes(image) && sources.replicator.isWhole(image)) sources.hints.tell(image)
        postpone(delayMs)
      })
    },
    setSources(given) {
      sources = given
    },
  }
}

/**
 * Returns one key per updating layer. A key changes whenever its layer makes progress. While a layer waits for a
 * permit, updates of other hosts count as progress. A fetch has three steps: the manifest, the chunks, and unpacking.
 */
const stepsOf = ({ layers, images, replicator }: HealthSources): string[] =>
  layers
    .filter(layer => layer.wanted() !== null)
    .map(layer => {
      const [{ state }, image] = [layer.status(), layer.wanted()!]
      if (state === 'fetching') return `${layer.name} ${images.get(image) !== undefined} ${replicator.isWhole(image)}`
      return `${layer.name} ${layer.holdsPermit() ? state : layer.updatedHosts()}`
    })

function incomingOf(
  { layers, images, replicator }: HealthSources,
  healthReport: SelfReport,
  isSpare: boolean,
): Incoming {
  const moving = layers.filter(layer => layer.wanted() !== null)
  const hasMuchToFetch = (layer: LayerView): boolean => {
    const { progress } = layer.status()
    return progress > 0 && (1 - progress) * (images.get(layer.wanted()!)?.manifest.size ?? 0) >= LARGE_DOWNLOAD_BYTES
  }
  const wanted = moving.map(layer => layer.wanted()!)
  // Whether an image is a release that no layer is installing and that is not kept as a replica. This happens with a
  // new app, whose manifest arrives before its layer is created.
  const isUnclaimed = (image: Digest): boolean =>
    images.get(image)?.manifest.release !== undefined && !wanted.includes(image) && !replicator.kept().includes(image)
  return {
    layers: moving.map(({ name }) => name),
    permitted: moving.filter(layer => layer.holdsPermit()).map(({ name }) => name),
    // A host launched to replace another leaves `expected` empty, because listing a new layer there delays its health
    // report. The old host could then consider this one ready while an app is still starting.
    expected: isSpare ? [] : moving.filter(layer => layer.updatedHosts() !== undefined).map(({ name }) => name),
    images: [
      ...moving.flatMap(layer => (hasMuchToFetch(layer) ? [] : [layer.wanted()!])),
      ...healthReport.images.slice(healthReport.whole).filter(isUnclaimed),
    ],
  }
}

/**
 * Returns a layer's status for the health report. A layer that is releasing its permit is already reported as running,
 * so that members know the result by the time the rollout ends.
 */
function reportedStatus(layer: LayerView): LayerStatus {
  const status = layer.status()
  return status.state === 'verifying' && layer.isReleasing() ? { ...status, state: 'running' } : status
}

function healthReportOf(sources: HealthSources): SelfReport {
  const { images, replicator, services, promises, drift, drains, evacuation } = sources
  const layers = listedLayers(sources.layers)
  const states = layers.map(layer => layer.health())
  const failing = states.find(state => state.health === 'failing')
  const allPass = states.length > 0 && states.every(state => state.health === 'passing')
  const health: Health = failing !== undefined ? 'failing' : allPass ? 'passing' : 'unknown'
  const reason = (failing ?? states.find(state => state.health !== 'passing'))?.reason ?? ''
  // The report lists a limited number of images. Those being staged come first, since peers are fetching them too.
  const wanted = layers.flatMap(layer => layer.wanted() ?? []).filter(image => images.get(image) !== undefined)
  // Images stored as replicas may fill only half of the report's image list, since peers can compute for themselves
  // which nodes should store them.
  const copies = replicator
    .kept()
    .filter(image => images.get(image) !== undefined)
    .slice(0, LIMITS.namedCopies)
  const statuses = layers.map(reportedStatus)
  const servable = images.servable()
  // A host with many apps has more images than the list holds, and their digests are in the report already.
  const wholeLayers = statuses.flatMap(({ digest }, at) =>
    at >= LIMITS.listedLayers && digest !== null && servable.includes(digest) && replicator.isWhole(digest) ? at : [],
  )
  const implied = new Set(wholeLayers.map(at => statuses[at]!.digest))
  const reported = [...new Set<Digest>([...wanted, ...copies, ...servable.toReversed()])]
    .filter(image => !implied.has(image))
    .slice(0, LIMITS.images)
  const whole = reported.filter(replicator.isWhole)
  const inventory = replicator.inventory()
  const serviceStates = services.states()
  const promiseStates = promises.states()
  const troubles = sources.troubles.list()
  const drained = drains.report()?.reason ?? evacuation.reason()
  return {
    ...(serviceStates === undefined ? {} : { services: serviceStates }),
    ...(promiseStates === undefined ? {} : { promises: promiseStates }),
    health,
    reason: reason.slice(0, 512),
    layers: statuses,
    images: [...whole, ...reported.filter(image => !whole.includes(image))],
    whole: whole.length,
    ...(wholeLayers.length === 0 ? {} : { wholeLayers }),
    ...(inventory === undefined ? {} : { inventory }),
    full: replicator.isFull(),
    taint: drift.taints(),
    ...(troubles.length > 0 && { troubles }),
    ...(drained === undefined ? {} : { drained: drained.slice(0, 512) }),
  }
}
