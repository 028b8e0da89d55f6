import { isDeepStrictEqual } from 'node:util'
import { capabilitiesOfVoters } from '../../protocol/index.ts'
import { lastCompleted } from '../ledger/apps/history.ts'
import { capabilitiesOfLedger } from '../ledger/formats.ts'
import { appsOf } from '../ledger/state/read.ts'
import type { ActionOf, App } from '../ledger/state/value.ts'
import { shouldPin } from '../placement/data.ts'
import { dataOf, type RolloutsView } from '../placement/data-hosts.ts'
import type { Duty, DutyView, Finding } from './duty.ts'
import { hasLiveMajority, isVoter } from './voters.ts'

const INTERVAL_MS = 1_000

/** Records which hosts have each app's data. */
export const recordData: Duty = {
  name: 'record-data',
  pacing: { everyMs: INTERVAL_MS, takesTurns: true, timeoutMs: 5_000, retryMs: INTERVAL_MS },
  applies: view => isVoter(view) && capabilitiesOfLedger(view.value).perAppRollouts,
  needs({ value, isCompiled }) {
    const selectors = appsOf(value).map(({ placement }) => placement?.tags ?? [])
    return selectors.every(isCompiled) ? undefined : { selectors, requirements: false }
  },
  start: () => ({ look }),
}

function look(view: DutyView): Finding[] {
  const { value, labelsOf, plans } = view
  // An older voter would refuse the action.
  if (!hasLiveMajority(view) || !capabilitiesOfVoters(value.voters, view.members).allHave('tracksAppData')) return []
  const members = view.members.all().filter(({ group }) => group === value.group)
  const reported = new Set(members.flatMap(({ layers }) => layers.flatMap(({ layer, data }) => (data ? layer : []))))
  return appsOf(value)
    .filter(app => (app.data !== undefined || reported.has(app.layer)) && view.isCompiled(app.placement?.tags ?? []))
    .flatMap(app => dataUpdate({ value, members, labelsOf, plans }, app) ?? [])
    .map(action => ({ type: 'due', key: action.app, action }))
}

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
    completed: lastCompleted(app),
    from: app.data ?? null,
    to: { ...app.data, ...to },
    ...(pins && { pins }),
  }
}
