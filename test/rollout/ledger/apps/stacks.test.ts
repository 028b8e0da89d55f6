import { describe, expect, test } from 'vitest'
import { generateKeyPair, LIMITS, openPlan, PLAN, PRE_DEPLOY, sign } from '../../../../protocol/index.ts'
import {
  apply,
  asAppLedger,
  decodeProposal,
  decodeValue,
  draftRecovery,
  encodeProposal,
  encodeValue,
  forbidden,
  isRefusal,
  type LedgerAction,
  recovered,
  withRules,
} from '../../../../rollout/index.ts'
import { FLEET, image, knownPlans, later, NODES, NOW } from '../fixtures.ts'
import { group, placedOn } from '../group.ts'
import { draftStack, HOST, type Services, shop } from '../stack.ts'

const OTHER = NODES[1]!
const CHAIN = { db: {}, api: { healthy: [0] }, web: { healthy: [1] } }
const ALL = Object.keys(CHAIN)
const many = (count: number, service: Services[string] = {}): Services =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`service${at}`, service]))

const preDeployClaim = (app: string, due: number) =>
  ({ type: 'claim', app, job: PRE_DEPLOY, due, node: HOST, id: 1, timeout: 1_000, schedule: '' }) as const

describe('starting', () => {
  test('the plans start together or not at all', () => {
    const { ledger } = shop(ALL)
    const plans = draftStack(ledger, { ...CHAIN, web: { previous: image('another') } })
    expect(ledger.attempt({ type: 'start-stack', plans })).toMatchObject({ refused: 'conflict' })
  })

  test('a member cannot drop, reorder, mix or replay the plans', () => {
    const stack = shop(ALL)
    const { ledger } = stack
    const plans = draftStack(ledger, CHAIN)
    const [db, api, web] = [plans[0]!, plans[1]!, plans[2]!]
    const earlier = sign(PLAN, FLEET.id, later(-1), api.body, [FLEET.operator])
    const ofAnotherKey = sign(PLAN, FLEET.id, NOW, api.body, [generateKeyPair()])
    for (const some of [
      [db, api],
      [api, db, web],
      [db, earlier, web],
      [db, ofAnotherKey, web],
    ])
      expect(ledger.attempt({ type: 'start-stack', plans: some })).toMatchObject({ refused: 'conflict' })
    ledger.act({ type: 'start-stack', plans })
    expect(ledger.attempt({ type: 'start-stack', plans })).toMatchObject({ refused: 'unchanged' })
    stack.update('db').update('api').update('web').roll('db', 'v3')
    expect(ledger.attempt({ type: 'start-stack', plans })).toMatchObject({ refused: 'stale' })
  })

  test.each(['per-app', 'legacy'] as const)('one plan does not start by itself in the %s format', format => {
    const ledger = group(format)
    const [, plan] = draftStack(ledger, CHAIN)
    expect(ledger.attempt({ type: 'start', plan: plan! })).toMatchObject({ refused: 'conflict' })
  })

  test.each<[string, Services]>([
    ['waits for itself', { db: { started: [0] } }],
    ['is for an app of another name', { db: { layer: 'blog-db' } }],
    ['is for the same app as another', { db: {}, again: { layer: 'shop-db' } }],
    ['uses local coordination', { db: { coordination: 'local', strategy: 'at-once' } }],
  ])('a deploy is refused if a plan %s', (_, services) => {
    expect(() => shop().start(services)).toThrow()
  })

  test('a stack has one deploy at a time, and holds up no other stack', () => {
    const stack = shop().start({ db: {} })
    expect(() => stack.start({ web: {} })).toThrow('an earlier deploy of stack shop is still deploying')
    stack.ledger.act({ type: 'start-stack', plans: draftStack(stack.ledger, { db: {} }, 'v1', 'blog') })
  })

  test('the first deploy converts a ledger in the old format, if the proposing voter allows that', () => {
    const ledger = group('legacy').roll('v1')
    const action = { type: 'start-stack', plans: draftStack(ledger, CHAIN), convert: [], now: NOW } as const
    const attempt = (mayConvert: boolean) => {
      const rules = { cap: () => undefined, mayConvert: () => mayConvert }
      return apply(ledger.value, withRules(ledger.value, action, rules, knownPlans), knownPlans)
    }
    expect(attempt(false)).toMatchObject({ refused: 'phase' })
    expect(attempt(true)).toMatchObject({ format: 3, requires: ['stacks'], apps: { length: 4 } })
  })

  test('a stack can be deployed again after more of its apps were undeployed than the ledger keeps', () => {
    const names = Object.keys(many(12))
    const stack = shop(names).start(many(12), 'undeployed')
    for (const service of names) stack.update(service)
    expect(stack.start(many(12)).deploy().phase).toBe('deploying')
  })
})

describe('order', () => {
  test('a step begins when what it waits for is done, and the ledger requires the feature until the end', () => {
    const stack = shop().start(CHAIN)
    expect(ALL.map(service => stack.mayUpdate(service))).toEqual([true, false, false])
    expect(stack.update('db').states()).toBe('deploying done running waiting')
    expect(stack.update('api').ledger.value.requires).toEqual(['stacks'])
    expect(stack.update('web').states()).toBe('done done done done')
    expect(stack.ledger.value).not.toHaveProperty('requires')
  })

  test('a waiting step runs no pre-deploy command, and does not stall', () => {
    const stack = shop().start({ db: {}, api: { healthy: [0], preDeploy: true } })
    const stall = { type: 'stall', generation: 2, reason: '', now: later(86_000_000) } as const
    expect(stack.ledger.attempt(preDeployClaim('shop-api', 2))).toMatchObject({ reason: 'waiting for shop-db' })
    expect(apply(stack.ledger.value, stall, knownPlans)).toMatchObject({ refused: 'unchanged' })
    stack.update('db').ledger.act(preDeployClaim('shop-api', 2))
  })

  test('a failing host outside the roster gets no permit to converge to a waiting step', () => {
    const { ledger } = shop(ALL).start(CHAIN)
    const request = { type: 'grant', node: OTHER, zone: 'z', unavailable: [], failing: true } as const
    expect(ledger.attempt({ ...request, converge: 'shop-api' })).toMatchObject({ reason: 'waiting for shop-db' })
    ledger.act({ ...request, converge: 'shop-db' })
  })

  test('a waiting step does not finish because its host has the image or is skipped', () => {
    const stack = shop(ALL).start({ ...CHAIN, api: { healthy: [0], version: 'api:v1', purpose: 'restart' } })
    const { generation } = stack.app('api')
    const already = { type: 'already', node: HOST, generation, image: image('api:v1') } as const
    expect(stack.ledger.attempt(already)).toMatchObject({ refused: 'turn' })
    expect(stack.ledger.attempt({ type: 'skip', nodes: [HOST], generation })).toMatchObject({ refused: 'turn' })
    stack.update('db').ledger.act(already)
    expect(stack.states()).toBe('deploying done done running')
  })

  test.each([
    ['waiting', { db: {}, api: { healthy: [0], roster: [OTHER] } }],
    ['running', { db: {}, api: { roster: [OTHER] } }],
  ])('a %s step fails if all of its hosts are written off', (_, services) => {
    const stack = shop(ALL).start(services)
    stack.ledger.act({ type: 'write-off', node: OTHER, reason: '' })
    expect(stack.states()).toBe('reverting running failed')
    expect(stack.app('api').target?.image).toBe(image('api:v1'))
  })

  test('a voter may begin a step once the apps that only have to start have a permit', () => {
    const stack = shop().start({ db: {}, cache: {}, web: { healthy: [0], started: [1] } })
    expect(() => stack.update('db').move('begin', 'web')).toThrow('not waiting for apps that have started')
    expect(stack.grant('cache').mayUpdate('web')).toBe(false)
    expect(stack.move('begin', 'web').mayUpdate('web')).toBe(true)
  })

  test('only a voter may move a step', () => {
    const action = { type: 'stack-step', generation: 1, move: 'revert', now: NOW } as const
    expect(forbidden('web', action, { node: HOST } as never)).toMatch('only a voter')
  })
})

describe('failure', () => {
  test('finished steps go back, and waiting ones are cancelled', () => {
    const stack = shop(ALL).start(CHAIN).update('db').update('api', 'rolledback')
    expect(stack.move('revert', 'web').move('revert', 'db').states()).toBe('reverting reverting failed reverted')
    expect(stack.update('db').states()).toBe('failed reverted failed reverted')
    expect(ALL.map(service => stack.app(service).target?.image)).toEqual(ALL.map(service => image(`${service}:v1`)))
    expect(stack.ledger.value.denied).toEqual([image('api:v2')])
    expect(stack.ledger.value).not.toHaveProperty('requires')
  })

  test('a step that must go back gets no permit and runs no pre-deploy command in the meantime', () => {
    const stack = shop(ALL).start({ db: {}, api: { preDeploy: true }, web: {} })
    expect(stack.update('db', 'rolledback').mayUpdate('web')).toBe(false)
    expect(stack.ledger.attempt(preDeployClaim('shop-api', 5))).toMatchObject({ refused: 'turn' })
  })

  test.each<[string, Services[string]]>([
    ['has data', { keep: true }],
    ['is irreversible', { reversible: false }],
    ['was purged', { version: 'db:purged' }],
  ])('an app that %s stays if another fails', (_, db) => {
    const stack = shop(ALL).start({ db, api: { healthy: [0] } })
    expect(stack.update('db').update('api', 'rolledback').states()).toBe('failed done failed')
  })

  test('an app with data finishes its rollout if another fails, and goes back if it fails itself', () => {
    const failing = () =>
      shop(ALL)
        .start({ db: { keep: true }, api: {} })
        .update('api', 'rolledback')
    expect(failing().states()).toBe('reverting running failed')
    expect(failing().update('db').states()).toBe('failed done failed')
    expect(failing().update('db', 'rolledback').app('db').phase).toBe('rolled-back')
  })

  test('an app that the deploy added is stopped', () => {
    const stack = shop().start({ db: placedOn(HOST), api: {} })
    stack.update('db').update('api', 'rolledback').move('revert', 'db')
    expect(stack.states()).toBe('failed reverted failed')
    expect(stack.app('db')).toMatchObject({ stopped: true, target: null, assignment: null })
  })

  test('cancelling a step leaves hosts on the irreversible image of an aborted rollout', () => {
    const stack = shop(ALL).start({ api: { reversible: false, roster: [HOST, OTHER] } })
    const { target } = stack.update('api').order('abort', 'api').app('api')
    stack.start({ db: {}, api: { healthy: [0], reversible: false } }).update('db', 'rolledback')
    expect(stack.move('revert', 'api').app('api').target).toEqual(target)
  })

  test('an undeployed app returns to its hosts, and one that was deployed again is undeployed', () => {
    const stack = shop(['web']).roll('db', 'v1', placedOn(HOST)).roll('api', 'v1', placedOn(HOST))
    stack.roll('api', 'undeployed').start({ db: { version: 'db:undeployed' }, api: {}, web: {} })
    stack.update('db').update('api').update('web', 'rolledback')
    for (const service of ['db', 'api']) stack.move('revert', service).update(service)
    expect(stack.app('db')).toMatchObject({ assignment: [HOST], undeployedFrom: null })
    expect(stack.app('api')).toMatchObject({ assignment: null, undeployedFrom: { assignment: [HOST] } })
  })

  test('the ledger keeps every undeployed app that may have to return', () => {
    const names = Object.keys(many(12))
    const stack = shop([...names, 'web']).start({ ...many(12), web: { version: 'web:v2' } }, 'undeployed')
    for (const service of names) stack.update(service)
    stack.roll('other', 'v1').update('web', 'rolledback')
    for (const service of names) stack.move('revert', service)
  })

  test.each([
    ['undo', ALL, 'db', {}, 'reverting failed running waiting'],
    ['undo', [], 'db', {}, 'reverting failed running waiting'],
    ['abort', ALL, 'api', {}, 'reverting done failed waiting'],
    ['undo', ALL, 'web', { reversible: false }, 'reverting done running failed'],
  ] as const)('an order to %s counts as a failure (deployed: %j, step: %s)', (verb, deployed, service, web, states) => {
    const stack = shop(deployed).start({ ...CHAIN, web: { ...CHAIN.web, ...web } })
    expect(stack.update('db').order(verb, service).states()).toBe(states)
  })

  test('an undo that comes after the voters have stopped a new app changes nothing', () => {
    const { ledger } = shop().start({ db: {}, api: {} }).order('undo', 'db').move('revert', 'api')
    expect(ledger.attempt({ type: 'undo', reason: '' })).toMatchObject({ refused: 'unchanged' })
  })

  test('a pause holds up the steps behind it, and is no failure', () => {
    expect(shop(ALL).start(CHAIN).order('pause', 'db').states()).toBe('deploying running waiting waiting')
  })

  test('the deploy ends although the step that failed cannot go back', () => {
    const stack = shop(ALL).start({ db: { reversible: false }, api: { healthy: [0] } })
    expect(stack.update('db', 'rolledback').move('revert', 'api').states()).toBe('failed failed reverted')
    expect(stack.app('db').phase).toBe('paused')
  })

  test('an app that has had a newer plan is left alone', () => {
    const stack = shop(ALL).start({ db: {}, api: {} }).update('db').roll('db', 'v3')
    expect(stack.update('api', 'rolledback').states()).toBe('failed done failed')
  })
})

describe('the register', () => {
  test('voters that were chosen before a deploy began are refused, because they may not know stacks', () => {
    const { value } = shop().start(CHAIN).ledger
    const change = { type: 'reconfigure', voters: [OTHER], of: value.epoch } as const
    expect(apply(value, change, knownPlans)).toMatchObject({ refused: 'stale' })
    expect(apply(value, { ...change, features: ['stacks'] }, knownPlans)).toMatchObject({ successors: [OTHER] })
  })

  test('a recovery ends a deploy, and any voter may continue the ledger', () => {
    const { value } = shop(ALL).start(CHAIN).update('db').ledger
    const found = { voters: [OTHER], lost: [HOST], members: [], planned: 0, now: NOW, chance: 0 }
    const first = asAppLedger(recovered(draftRecovery(value, found)))
    expect([first.stacks, first.requires]).toEqual([undefined, undefined])
    expect(first.apps.map(({ target }) => target?.image)).toEqual(['db:v2', 'api:v1', 'web:v1'].map(image))
  })

  test('the largest deploy that may start has room to finish', () => {
    const services = (count: number) => many(count, { ...placedOn(HOST), preDeploy: true })
    const stack = shop()
    const { ledger } = stack
    ledger.value = { ...asAppLedger(ledger.value), recovery: 'x'.repeat(LIMITS.ledgerValue - 64 * 1024) }
    const fits = (count: number): boolean =>
      !isRefusal(ledger.attempt({ type: 'start-stack', plans: draftStack(ledger, services(count)) }))
    const count = [36, 28, 20].find(fits)!
    stack.start(services(count))
    for (const service of Object.keys(services(count))) {
      const run = preDeployClaim(`shop-${service}`, stack.app(service).generation)
      stack.ledger.act(run).act({ ...run, type: 'finish', outcome: 'exited', code: 0 })
      stack.update(service)
    }
    expect(stack.deploy().phase).toBe('done')
  })

  test('finished deploys take little room', () => {
    const stack = shop()
    const names = Array.from({ length: 20 }, (_, at) => `stack${at}`)
    for (const name of names)
      stack.ledger.act({ type: 'start-stack', plans: draftStack(stack.ledger, { db: {} }, 'v1', name) })
    for (const name of names.toReversed())
      stack.ledger
        .act({ type: 'grant', node: HOST, app: `${name}-db`, zone: 'z', unavailable: [] })
        .release(HOST, `${name}-db`)
    const listed = asAppLedger(stack.ledger.value).stacks!.map(({ name }) => name)
    expect(listed).toEqual(names.slice(0, 16).toReversed())
  })

  test('actions and values survive encoding, with the fields of a newer fleetd', () => {
    const stack = shop(ALL)
    const actions: LedgerAction[] = [
      { type: 'start-stack', plans: draftStack(stack.ledger, CHAIN), now: NOW },
      { type: 'stack-step', generation: 1, move: 'begin', now: NOW },
      { type: 'reconfigure', voters: [HOST], of: 1, features: ['stacks'] },
    ]
    for (const action of actions) {
      const decoded = decodeProposal(encodeProposal('web', action), bytes => openPlan(FLEET.authority, bytes))
      expect(encodeProposal('web', decoded.action)).toHaveLength(encodeProposal('web', action).length)
      expect(apply(stack.ledger.value, decoded.action!, knownPlans)).toEqual(
        apply(stack.ledger.value, action, knownPlans),
      )
    }
    const deploy = stack.start(CHAIN).deploy()
    const newer = { ...deploy, more: 1, steps: deploy.steps.map(step => ({ ...step, more: 2 })) }
    stack.ledger.value = decodeValue(encodeValue({ ...asAppLedger(stack.ledger.value), stacks: [newer] }))
    stack.update('db').update('api').update('web')
    expect(stack.deploy()).toMatchObject({ phase: 'done', more: 1, steps: [{ more: 2 }, { more: 2 }, { more: 2 }] })
    expect(decodeValue(encodeValue(stack.ledger.value))).toEqual(stack.ledger.value)
  })

  test('a value in which a step waits for a later one is rejected', () => {
    const stack = shop().start(CHAIN)
    const deploy = { ...stack.deploy(), steps: stack.deploy().steps.toReversed() }
    const bytes = encodeValue({ ...asAppLedger(stack.ledger.value), stacks: [deploy] })
    expect(() => decodeValue(bytes)).toThrow('waits for a later one')
  })
})
