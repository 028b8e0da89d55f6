import { isDeepStrictEqual } from 'node:util'
import { capabilitiesOfVoters } from '../../../protocol/index.ts'
import {
  type ActionOf,
  type App,
  appsOf,
  dataOf,
  isPerApp,
  type LedgerValue,
  majorityOf,
  type RolloutsView,
  shouldPin,
} from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Ledger } from '../../ledger/index.ts'
import { compileSelectors, isCompiled, labelsOf } from '../host-labels.ts'

const INTERVAL_MS = 1_000
const PROPOSE_TIMEOUT_MS = 5_000
/** Each live voter leaves a change to the one before it for this many intervals. */
const TURN_INTERVALS = 2

/** Returns the action that brings the ledger's record of an app's data up to date, if it is not. */
export function dataUpdate(view: RolloutsView, app: App): ActionOf<'record-data'> | undefined {
  const to = dataOf(view, app)
  const pins = shouldPin(app, view.plans, to) ? app.placement! : undefined
  const isRecorded =
    app.data === undefined ? to.hosts.length === 0 : isDeepStrictEqual(app.data, { ...app.data, ...to })
  if (isRecorded && pins === undefined) return undefined
  return {
    type: 'record-data',
    app: app.layer,
    from: app.data ?? null,
    to: { ...app.data, ...to },
    ...(pins && { pins }),
  }
}

/** Runs on ledger voters. Records which hosts have each app's data. */
export function createDataRecorder(
  { network, directory, log }: Pick<NodeContext, 'network' | 'directory' | 'log'>,
  ledger: Pick<Ledger, 'known' | 'propose' | 'plans'>,
): { observe(value: LedgerValue): void; stop(): void } {
  const stopping = new AbortController()
  const { signal } = stopping
  const watched = new Set<string>()
  const isResponsible = (value: LedgerValue | undefined): value is LedgerValue =>
    value !== undefined && isPerApp(value) && value.voters.includes(network.self)

  async function updatesFor(value: LedgerValue): Promise<ActionOf<'record-data'>[]> {
    // An older voter would refuse the action.
    if (!capabilitiesOfVoters(value.voters, directory).allHave('tracksAppData')) return []
    const members = directory.all().filter(({ group }) => group === value.group)
    const reported = new Set(members.flatMap(({ layers }) => layers.flatMap(({ layer, data }) => (data ? layer : []))))
    const apps = appsOf(value).filter(app => app.data !== undefined || reported.has(app.layer))
    await compileSelectors(apps.map(({ placement }) => placement?.tags ?? []))
    const view = { value, members, labelsOf, plans: ledger.plans.get }
    return apps.filter(({ placement }) => isCompiled(placement?.tags ?? [])).flatMap(app => dataUpdate(view, app) ?? [])
  }

  async function watch(group: string): Promise<void> {
    for (let waited = 0; !signal.aborted; await pause(INTERVAL_MS, signal)) {
      const value = ledger.known(group)
      if (!isResponsible(value)) break
      const live = value.voters.filter(voter => directory.find(voter)?.status === 'alive')
      try {
        const updates = live.length < majorityOf(value.voters.length) ? [] : await updatesFor(value)
        waited = updates.length === 0 ? 0 : waited + 1
        if (waited <= TURN_INTERVALS * live.indexOf(network.self)) continue
        for (const update of updates) await ledger.propose(group, update, timeLimit(PROPOSE_TIMEOUT_MS, signal))
      } catch (error) {
        log.debug({ group, err: error }, "failed to record where the apps' data is; will retry")
      }
    }
    watched.delete(group)
  }

  return {
    observe(value) {
      if (watched.has(value.group) || !isResponsible(value)) return
      watched.add(value.group)
      void watch(value.group)
    },
    stop: () => stopping.abort(),
  }
}
