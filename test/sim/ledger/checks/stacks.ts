import { type Digest, type Plan, PRE_DEPLOY } from '../../../../protocol/index.ts'
import type { App, LedgerValue } from '../../../../rollout/index.ts'
import type { Layer, StackCheck, World } from '../types.ts'
import { appOf, hasApps } from './read.ts'

// Checks invariant K1 against the signed plans and their rollouts. Of the ledger's record of a stack deploy, it reads
// only the phase.

const appsIn = (value: LedgerValue): readonly App[] => (hasApps(value) ? value.apps : [])
const deploysIn = (value: LedgerValue) => (hasApps(value) ? (value.stacks ?? []) : [])
const hasEnded = ({ phase }: { readonly phase: string }): boolean => phase === 'done' || phase === 'failed'
const keeps = ({ stack, image, previous }: Plan): boolean => stack!.keep === true || image === previous

export function createStackCheck(world: () => World): StackCheck {
  /** The plans of each submitted deploy, by the id of any of them. */
  const deploys = new Map<Digest | null, readonly Digest[]>()
  /** The plans under which a host has had a permit, and those that were done with a healthy host. */
  const [started, healthy] = [new Set<Digest>(), new Set<Digest>()]
  /** The layers that have flipped to each plan's image. */
  const changed = new Map<Digest, Set<Layer>>()
  /** The plans that had to go back when their deploy ended. */
  const undone = new Set<Digest>()
  const ended = new Set<number>()
  const found = (text: string): void => void world().watch.violations.push(`K1: ${text}`)
  const bodyOf = (id: Digest): Plan => world().plan(id)!.body

  function checkTurn(id: Digest, what: string): void {
    const ids = deploys.get(id)
    if (ids === undefined) return
    const { layer, stack } = bodyOf(id)
    const awaited =
      stack!.after.healthy.find(at => !healthy.has(ids[at]!)) ?? stack!.after.started.find(at => !started.has(ids[at]!))
    if (awaited !== undefined) found(`${what} out of order: ${layer} must wait for ${bodyOf(ids[awaited]!).layer}`)
  }

  function wasOrdered({ generation }: Plan): boolean {
    return ['undo', 'abort'].some(verb => world().watch.wasOrdered(verb, generation))
  }

  function checkFailed(app: App, id: Digest): void {
    const plan = bodyOf(id)
    const hasFailed = app.phase !== 'done' && app.reason.code !== 'stack-failed'
    if (wasOrdered(plan)) return
    if (keeps(plan) && app.phase === 'done') {
      world().tally['stack-kept'] += 1
      return
    }
    if (keeps(plan) && started.has(id) && !hasFailed) return found(`an app with data went back: ${app.layer}`)
    const isBack =
      plan.previous === null
        ? app.stopped && app.target === null
        : app.phase === 'rolled-back' && app.target?.image === plan.previous
    if (!isBack) return found(`an app did not go back: ${app.layer} is ${app.phase}`)
    undone.add(id)
    if (!hasFailed)
      world().tally[!started.has(id) ? 'stack-cancelled' : app.stopped ? 'stack-stopped' : 'stack-undone'] += 1
  }

  function checkEnd(value: LedgerValue, ids: readonly Digest[], phase: string): void {
    const ends = ids.map(id => {
      const app = appOf(value, bodyOf(id).layer)!
      const { phase, reason } = app.history.find(({ plan }) => plan === id)?.end ?? app
      return { id, app, isDone: phase === 'done', isCause: phase !== 'done' && reason.code !== 'stack-failed' }
    })
    const isOrdered = ids.map(bodyOf).some(wasOrdered)
    world().tally[phase === 'done' ? 'stack-done' : 'stack-failed'] += 1
    if (phase === 'done' && !isOrdered && !ends.every(({ isDone }) => isDone))
      found('a deploy is done before its steps')
    if (phase === 'done') return
    if (!isOrdered && !ends.some(({ isCause }) => isCause)) found('a deploy has failed although none of its steps did')
    for (const { id, app } of ends)
      if (app.plan === id) checkFailed(app, id)
      else world().tally['stack-superseded'] += 1
  }

  return {
    submitted(plans) {
      const ids = plans.map(({ id }) => id)
      for (const id of ids) deploys.set(id, ids)
    },
    stored(value) {
      if (deploys.size === 0) return
      for (const { plan, phase, ok, generation } of appsIn(value)) {
        const hasUpdated = ok.some(bits => bits !== 0)
        if (plan === null) continue
        if (hasUpdated || value.permits.some(held => held.kind === 'replace' && held.generation === generation))
          started.add(plan)
        if (hasUpdated && phase === 'done') healthy.add(plan)
      }
    },
    flips(layer) {
      const { intent } = layer
      if (intent?.act !== 'replace' || intent.kind !== 'replace') return
      checkTurn(intent.plan, 'a host flips')
      changed.set(intent.plan, (changed.get(intent.plan) ?? new Set<Layer>()).add(layer))
    },
    started({ name }, { run }) {
      const entry = appOf(world().watch.newest(), name)?.history.find(({ generation }) => generation === run.due)
      if (run.job === PRE_DEPLOY && entry !== undefined) checkTurn(entry.plan, 'a pre-deploy command runs')
    },
    committed(value) {
      // Hosts install a finished plan's image without a permit.
      for (const { plan, phase } of appsIn(value)) if (phase === 'done') checkTurn(plan!, 'a step is done')
      for (const { first, phase } of deploysIn(value).filter(hasEnded)) {
        if (ended.has(first)) continue
        ended.add(first)
        const head = appsIn(value).flatMap(({ history }) => history.filter(({ generation }) => generation === first))
        checkEnd(value, deploys.get(head[0]!.plan)!, phase)
      }
      if (deploysIn(value).every(hasEnded) === (value.requires?.includes('stacks') === true))
        found('the ledger must require the feature exactly while a deploy is unfinished')
    },
    unsettled() {
      const { watch, all } = world()
      const value = watch.newest()
      const open = deploysIn(value).find(deploy => !hasEnded(deploy))
      if (open !== undefined) return `K1: a deploy never ends: generation ${open.first} is still ${open.phase}`
      const layers = all.filter(({ alive, node }) => alive && !value.fenced.includes(node)).flatMap(host => host.layers)
      for (const { layer, plan: id } of appsIn(value).filter(({ plan }) => undone.has(plan!))) {
        const { image, previous } = bodyOf(id!)
        if (image !== previous && layers.some(each => changed.get(id!)?.has(each) && each.current === image))
          return `K1: a host still runs the release of ${layer} that went back`
      }
      return undefined
    },
  }
}
