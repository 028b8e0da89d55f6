import {
  type Digest,
  type Millis,
  type NodeId,
  type Plan,
  PRE_DEPLOY,
  type Random,
  RUN_OUTCOMES,
} from '../../protocol/index.ts'
import { type AppState, appState, isOver, type LedgerAction, type LedgerValue } from '../../rollout/index.ts'
import type { SingleRolloutValue } from '../../rollout/ledger/single-rollout/value.ts'
import { image, knownPlans, later, NODES, plan } from '../rollout/ledger/fixtures.ts'

// Generates the ledger actions of each release. Do not add an action or a field that the release did not have.

const LAYERS = ['shop', 'shop', 'shop', 'worker', 'os']

const picker =
  (random: Random) =>
  <const T>(...choices: T[]): T =>
    choices[random.int(choices.length)]!

function randomMember(random: Random): { node: NodeId; zone: string } {
  const at = random.int(5)
  return { node: NODES[at]!, zone: `z${at % 2}` }
}

/** Returns the fields of a plan as 0.2 could write it. */
function randomTerms(random: Random, layer: string, generation: number, previous: Digest | null): Partial<Plan> {
  const pick = picker(random)
  const roster = NODES.slice(0, pick(3, 4))
  return {
    layer,
    generation,
    previous,
    image: image(`v${random.int(8)}`),
    force: pick(true, false),
    roster,
    maxUnavailable: pick(1, 2),
    maxFailed: pick(1, 2),
    ...pick<Partial<Plan>>(
      {},
      { canary: 1 },
      { canary: 1, analysis: 3_000 },
      { strategy: 'waves', waves: [1, 2, roster.length], soak: 3_000 },
      { strategy: 'at-once', maxUnavailable: 4 },
      { coordination: 'local' },
      { zones: { cap: 1, names: ['z0', 'z1'], of: roster.map((_, at) => at % 2) } },
      { reversible: false },
      { progressDeadline: 2_000 },
    ),
  }
}

export function actionOf02(random: Random, value: SingleRolloutValue, now: Millis): LedgerAction {
  const pick = picker(random)
  const member = () => randomMember(random)
  const { node, zone } = member()
  const generation = value.generation - pick(0, 0, 0, 0, 1)
  const common = { reason: pick('', 'a reason'), now }
  const current = knownPlans(value.plan!)?.body
  const roll = random.int(400)
  if (roll === 0) return { type: 'write-off', node, ...common }
  if (roll < 40) {
    const layer = pick(...LAYERS)
    const terms = randomTerms(random, layer, value.generation + 1, value.targets[layer] ?? null)
    return { type: 'start', plan: plan(terms), now }
  }
  if (roll < 80) {
    const meant = pick(undefined, { generation, wave: pick(0, value.wave) })
    const signedAt = pick(undefined, now, later(0))
    return { type: pick('pause', 'resume', 'resume', 'promote', 'abort', 'undo'), meant, signedAt, ...common }
  }
  if (roll < 200) {
    const converge = pick(...LAYERS)
    const special = pick<object>(
      { converge },
      { converge, failing: true },
      { failing: true },
      { renew: true },
      { reboot: 'zincati' },
      { drain: true },
      { seat: member().node },
    )
    return { type: 'grant', node, zone, unavailable: pick([], [], [member()]), now, ...pick({}, special) }
  }
  if (roll < 300 && value.permits.length > 0) {
    const held = pick(...value.permits)
    const outcome = pick('ok', 'ok', 'ok', 'rolledback', 'skipped')
    return { type: 'release', node: held.node, token: held.token, outcome, ...common }
  }
  return pick<LedgerAction>(
    { type: 'already', node, generation, image: pick(current?.image, current?.previous) ?? image('v0'), now },
    { type: 'unwell', node, generation, ...common },
    { type: 'skip', nodes: [node], generation, now },
    { type: 'soaked', now },
    { type: 'stall', ...common },
  )
}

export function actionOf03(
  random: Random,
  value: LedgerValue,
  now: Millis,
  layers: readonly string[] = LAYERS,
): LedgerAction {
  if (value.format !== 3) return actionOf02(random, value, now)
  const pick = picker(random)
  const app = appState(value, pick(...layers), knownPlans)
  const { node } = randomMember(random)
  const generation = app.generation - pick(0, 0, 0, 0, 1)
  const common = { reason: pick('', 'a reason'), now }
  const inconclusive = pick({}, {}, { inconclusive: true })
  const roll = random.int(100)
  if (roll < (isOver(app.phase) ? 25 : 2)) return startOf03(random, value, app, now)
  if (roll < 45 && value.permits.length > 0) {
    const { node, token } = pick(...value.permits)
    const outcome = pick('ok', 'ok', 'ok', 'ok', 'rolledback', 'skipped')
    return { type: 'release', node, token, outcome, ...common, ...(outcome !== 'ok' && inconclusive) }
  }
  if (roll < 68) return grantOf03(random, app, now)
  if (roll < 78) return jobActionOf03(random, app, now)
  if (roll < 80) return groupActionOf03(random, value, now)
  if (roll < 86) {
    const meant = pick(undefined, { generation, wave: pick(0, app.wave) })
    const signedAt = pick(undefined, now, later(0))
    return { type: pick('pause', 'resume', 'resume', 'promote', 'abort', 'undo'), meant, signedAt, ...common }
  }
  const from = app.assignment ?? []
  return pick<LedgerAction>(
    { type: 'already', node, generation, image: pick(app.terms, app.before)?.image ?? image('v0'), now },
    { type: 'unwell', node, generation, ...common, ...inconclusive },
    { type: 'skip', nodes: [node], generation, now },
    { type: 'soaked', generation, now },
    { type: 'stall', generation, ...common },
    { type: 'assign', app: app.layer, placement: app.placement, from, to: [...from.slice(pick(0, 1)), node] },
  )
}

function startOf03(random: Random, value: LedgerValue, app: AppState, now: Millis): LedgerAction {
  const pick = picker(random)
  const terms = randomTerms(random, app.layer, value.generation + 1, app.target?.image ?? null)
  const assignment = terms.roster!.slice(pick(0, 1, 2))
  const rule = { tags: pick([], [['disk', 'ssd']]), hosts: pick([], ['n0', 'n1']), failover: pick(null, 60_000) }
  const placed = pick<Partial<Plan>>(
    {},
    { select: pick([], [['rack', 'b']]) },
    { select: [], placement: null },
    { select: [], placement: { ...rule, replicas: null } } as Partial<Plan>,
    { select: [], placement: { ...rule, replicas: assignment.length }, assignment } as Partial<Plan>,
  )
  const purpose = pick<Partial<Plan>>(
    {},
    { onFailure: 'stop' },
    { purpose: pick('restart', 'rollback'), image: pick(app.target?.image, terms.image) ?? terms.image! },
    { version: pick('shop:undeployed', 'shop:purged') },
    terms.coordination === 'local' ? {} : { preDeploy: true },
  )
  return { type: 'start', plan: plan({ ...terms, ...placed, ...purpose }), now }
}

function grantOf03(random: Random, { layer: app }: AppState, now: Millis): LedgerAction {
  const pick = picker(random)
  const other = randomMember(random)
  const apps = pick([app], ['shop', 'worker'])
  const purpose = pick<object>(
    { app, converge: app },
    { app, converge: app, failing: true },
    { app, failing: true },
    { app, seat: other.node },
    { app, apps },
    { apps, reboot: 'zincati' },
    { apps, drain: true },
  )
  const unavailable = pick([], [], [other], [{ ...other, apps }])
  return { type: 'grant', ...randomMember(random), unavailable, now, ...pick({ app }, purpose) }
}

function jobActionOf03(random: Random, app: AppState, now: Millis): LedgerAction {
  const pick = picker(random)
  const job = pick(PRE_DEPLOY, 'report')
  const run = app.jobs?.find(({ name }) => name === job)?.runs.at(-1)
  if (run !== undefined && pick(run.end === null, run.end === null, true)) {
    const result = { outcome: pick('exited', pick(...RUN_OUTCOMES)), code: pick(0, 0, 0, 1, null) }
    return { type: 'finish', app: app.layer, job, due: run.due, node: run.node, id: run.id, now, ...result }
  }
  const due = job === PRE_DEPLOY ? app.generation : now + pick(0, 0, 0, -5_000, 60_000, 7_200_000)
  const settings = { timeout: 60_000, schedule: pick('* * * * *', '* * * * *', '0 3 * * *') }
  return { type: 'claim', app: app.layer, job, due, node: randomMember(random).node, id: now, now, ...settings }
}

function groupActionOf03(random: Random, value: LedgerValue, now: Millis): LedgerAction {
  const pick = picker(random)
  const { node } = randomMember(random)
  const order = { reason: 'a reason', signedAt: pick(now, later(0)), now }
  const tokens = value.permits.filter(permit => permit.node === node).map(({ token }) => token)
  return pick<LedgerAction>(
    { type: 'write-off', node, ...order },
    { type: 'readmit', node: value.fenced[0] ?? node, ...order },
    { type: 'readmit', node: value.fenced[0] ?? node, ...order },
    { type: 'reclaim', node, tokens, now },
    { type: 'reclaim', node, tokens, now },
    { type: 'reconfigure', voters: NODES.slice(pick(0, 2), 5), of: pick(undefined, value.epoch) },
    { type: 'close-epoch', of: value.epoch - pick(0, 1) },
  )
}
