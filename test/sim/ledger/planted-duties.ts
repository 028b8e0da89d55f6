import type { LayerStatus } from '../../../protocol/index.ts'
import type { Duty, DutyView, Finding } from '../../../rollout/duties/duty.ts'
import { stacks, stacksDuty } from '../../../rollout/duties/stacks.ts'
import { type App, GROUP_DUTIES, type LedgerValue, type ListedMember, type MemberList } from '../../../rollout/index.ts'
import { appOf, hasApps } from './checks/read.ts'
import type { Broken } from './planted-faults.ts'
import type { World } from './types.ts'

// Plants faults in the real duties, by changing what one of them sees.

const seeing =
  (change: (view: DutyView) => Partial<DutyView>) =>
  (duty: Duty): Duty => ({
    ...duty,
    start(first) {
      const changed = (view: DutyView): DutyView => ({ ...view, ...change(view) })
      const watch = duty.start(changed(first))
      return {
        observe: view => watch.observe?.(changed(view)) === true,
        look: view => watch.look(changed(view)).map(finding => withRealState(view.value, finding)),
      }
    },
  })

/** The ledger refuses a move that names another placement, or other failures, than its own. */
function withRealState(value: LedgerValue, finding: Finding): Finding {
  if (finding.type !== 'due' || finding.action.type !== 'assign') return finding
  const { action } = finding
  const { placement, failedOn: from = [] } = appOf(value, action.app)!
  return {
    ...finding,
    action: { ...action, placement, ...(action.failedOn && { failedOn: { ...action.failedOn, from } }) },
  }
}

const never = (duty: Duty): Duty => ({ ...duty, applies: () => false })

const withApps = (value: LedgerValue, change: (app: App) => Partial<App>): LedgerValue =>
  hasApps(value) ? { ...value, apps: value.apps.map(app => ({ ...app, ...change(app) })) } : value

const withLayers = (members: MemberList, change: Partial<LayerStatus>): MemberList => {
  const changed = (member: ListedMember): ListedMember => ({
    ...member,
    layers: member.layers.map(layer => ({ ...layer, ...change })),
  })
  return {
    ...members,
    all: () => members.all().map(changed),
    find: node => members.find(node) && changed(members.find(node)!),
  }
}

const withFailover = (failover: number | null) =>
  seeing(({ value }) => ({
    value: withApps(value, ({ placement }) => ({ placement: placement && { ...placement, failover } })),
  }))

const withoutData = seeing(({ value, members }) => ({
  value: withApps(value, () => ({ data: undefined })),
  members: withLayers(members, { data: undefined }),
}))

const halvingSoaks = seeing(({ plans }) => ({
  plans(id) {
    const plan = plans(id)
    return plan && { ...plan, body: { ...plan.body, soak: plan.body.soak / 2, analysis: plan.body.analysis / 2 } }
  },
}))

const FAULTS: Partial<Record<Broken, readonly [duty: string, plant: (duty: Duty) => Duty]>> = {
  'soak-cut-short': ['soak', halvingSoaks],
  'soak-despite-down': ['soak', seeing(({ members }) => ({ members: { ...members, down: () => [] } }))],
  'soak-never-ended': ['soak', never],
  'leavers-awaited': ['skip', never],
  'failover-ignored': ['failover', withFailover(null)],
  'pin-ignored': ['failover', withFailover(0)],
  'failures-ignored': ['failover', seeing(({ members }) => ({ members: withLayers(members, { health: 'passing' }) }))],
  'failures-forgotten': ['failover', seeing(({ value }) => ({ value: withApps(value, () => ({ failedOn: [] })) }))],
  'failing-data-moved': ['failover', withoutData],
  'data-unrecorded': ['record-data', never],
  'steps-unattended': ['stacks', never],
  'lost-at-once': ['lost-runs', seeing(({ watchedMs }) => ({ watchedMs: watchedMs * 1_000 }))],
}

/** A step waits less long than in the daemon for an app that only has to start, because rollouts here are short. */
const DUTIES = GROUP_DUTIES.map(duty => (duty === stacks ? stacksDuty(100) : duty))

export function dutiesAsPlanted({ broken }: World): readonly Duty[] {
  const fault = broken && FAULTS[broken]
  return DUTIES.map(duty => (fault && duty.name === fault[0] ? fault[1](duty) : duty))
}
