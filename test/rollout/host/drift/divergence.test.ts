import { describe, expect, test } from 'vitest'
import type { Digest, Plan } from '../../../../protocol/index.ts'
import {
  type AppState,
  appState,
  divergenceOf,
  genesis,
  type HostFacts,
  type LayerHost,
  standingOf,
} from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW, plan } from '../../ledger/fixtures.ts'
import { inFormat, labels, ledgerWith } from '../../ledger/formats.ts'

const [v1, v2, v3] = [image('v1'), image('v2'), image('v3')] as [Digest, Digest, Digest]
const NO_BITS = new Uint8Array(1)

/**
 * Builds an app's ledger state with one generation per plan. The last generation is in `phase` and the others are done.
 * By default, each roster has only NODES[6].
 */
function groupOf(phase: AppState['phase'], ...bodies: Partial<Plan>[]): AppState {
  const plans = bodies.map((body, at) => plan({ generation: at + 1, roster: [NODES[6]!], ...body }))
  const history = plans.map(({ id, body: { generation, layer, image } }) => ({
    generation,
    plan: id,
    layer,
    image,
    version: `shop:${generation}`,
    since: NOW,
    end: generation === plans.length ? null : { phase: 'done' as const, reason: '', ok: 1, failed: 0, at: NOW },
  }))
  const targets = { app: plans.at(phase === 'done' ? -1 : -2)!.body.image }
  const value = { ...genesis('web', NODES.slice(0, 3)), phase, generation: plans.length, plan: plans.at(-1)!.id }
  return appState(
    inFormat({ ...value, history, targets, ok: NO_BITS, failed: NO_BITS, writtenOff: NO_BITS }),
    'app',
    knownPlans,
  )
}

const to = (of: Digest, more: Partial<Plan> = {}): Partial<Plan> => ({ image: of, select: [], ...more })
const DONE = groupOf('done', to(v1), to(v2))
const memberAt = (at: number, status = 'alive') => ({ id: NODES[at]!, name: `n${at}`, status, features: ['converge'] })

/**
 * Computes the convergence state of a live host that runs `digest`. Only plans with an empty `select` match this host.
 */
function convergence(app: AppState, digest: Digest | null, more: Partial<HostFacts> = {}) {
  const layer = { digest, state: 'waiting' } as const
  return standingOf({ now: NOW, app, plans: knownPlans, labels, member: memberAt(0), layer, ...more })
}

describe('standingOf', () => {
  const report = (problem: string | null) => ({
    explanation: 'its word',
    progress: { steps: [], problem, failure: null },
  })

  test('reports a host that is making progress as converging', () => {
    expect(convergence(DONE, v2)).toBeUndefined()
    expect(convergence(DONE, v1, { report: report(null) })).toEqual({ state: 'converging', reason: 'its word' })
    expect(convergence(DONE, null, { layer: undefined })?.state).toBe('converging')
  })

  test('reports an outdated host as stuck if it cannot fetch the image, is idle, or is blocked by the budget', () => {
    expect(convergence(DONE, v1, { report: report('no holder') })?.state).toBe('stuck')
    expect(convergence(DONE, v1, { report: report(null), layer: { digest: v1, state: 'running' } })?.state).toBe(
      'stuck',
    )
    expect(convergence(DONE, v1, { blocked: { hosts: [], message: 'n1 is down' } })).toMatchObject({
      state: 'stuck',
      reason: expect.stringContaining('n1 is down'),
    })
  })

  test('reports the state "held" for a host that cannot catch up without an operator', () => {
    expect(convergence(groupOf('done', { image: v1 }, { image: v2 }), v1)).toMatchObject({
      state: 'held',
      remedy: `fleetctl rollout start --group web --layer app --image ${v2}`,
    })
    expect(convergence(DONE, v1, { member: { ...memberAt(0), features: [] } })?.reason).toContain('too old')
    expect(convergence({ ...DONE, fenced: [NODES[0]!] }, v1)?.reason).toContain('written off')
  })

  test('suggests undo after an abort, unless the image is irreversible', () => {
    expect(convergence(groupOf('aborted', to(v2), to(v3)), v3)?.remedy).toBe(
      'fleetctl rollout undo --group web --app app',
    )
    expect(convergence(groupOf('aborted', to(v2), to(v3, { reversible: false })), v3)?.remedy).toContain(
      `--image ${v3}`,
    )
  })

  test('reports a host as unselected if neither the last completed plan nor the active plan selects it', () => {
    const others = { select: [['role', 'db']] } satisfies Partial<Plan>
    expect(convergence(groupOf('done', to(v1), to(v2, others)), v1)?.state).toBe('unselected')
    expect(convergence(groupOf('rolling', to(v1), to(v2, others), to(v3, others)), v1)?.state).toBe('unselected')
    expect(convergence(groupOf('rolling', to(v1), to(v2, others), to(v3)), v1)?.state).toBe('rollout')
  })
})

describe('divergenceOf', () => {
  const runs = (group: AppState, at: number, digest: Digest | null, status = 'alive'): LayerHost => ({
    member: memberAt(at),
    layer: { digest, version: digest === null ? null : 'shop:x' },
    standing: convergence(group, digest, { member: memberAt(at, status) }),
  })
  const strayIn = (group: AppState, ...digests: Digest[]): string[] =>
    divergenceOf(
      group,
      digests.map((digest, at) => runs(group, at, digest)),
    ).stragglers.map(({ name }) => name)

  test('lists the members that do not run the target image, each with a timestamp and a reason', () => {
    const hosts = [v2, v2, v2, v1].map((digest, at) => runs(DONE, at, digest))
    const value = { ...DONE, progressAt: NOW }
    const app = divergenceOf(value, [...hosts, runs(DONE, 4, v1, 'failed'), runs(DONE, 5, null)])
    expect(app).toMatchObject({ group: 'web', layer: 'app', wanted: { digest: v2, version: 'shop:2' } })
    expect(app.running.map(({ digest, nodes }) => [digest, nodes])).toEqual([
      [v2, 3],
      [v1, 2],
      [null, 1],
    ])
    expect(app.stragglers.map(({ name, since, state, reason }) => [name, since, state, reason])).toEqual([
      ['n3', NOW, 'converging', "the host's layer is waiting"],
      ['n4', NOW, 'down', 'the host is down'],
      ['n5', NOW, 'converging', "the host's layer is waiting"],
    ])
  })

  test.each(['rolling', 'paused', 'reversing'] as const)(
    'does not report hosts on the old or the new image as divergent while a rollout is %s',
    phase => {
      expect(strayIn(groupOf(phase, to(v1), to(v2), to(v3)), v2, v3, v1)).toEqual(['n2'])
    },
  )

  test.each(['rolled-back', 'aborted'] as const)(
    'reports a host as divergent if it still runs the new image after the rollout is %s',
    phase => {
      expect(strayIn(groupOf(phase, to(v1), to(v2), to(v3)), v2, v3)).toEqual(['n1'])
    },
  )

  test('does not report any host as out of date if the layer has never been rolled out', () => {
    const idle = appState(ledgerWith(), 'app')
    expect(divergenceOf(idle, [runs(idle, 0, v1), runs(idle, 1, v2)])).toMatchObject({
      wanted: null,
      stragglers: [],
      running: [{ nodes: 1 }, { nodes: 1 }],
    })
  })
})
