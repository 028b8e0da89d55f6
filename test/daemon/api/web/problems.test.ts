import { expect, test } from 'vitest'
import { arrange, previousRelease, stateOf } from '../../../../daemon/api/web/page/apps.ts'
import { isWebUrl } from '../../../../daemon/api/web/page/format.ts'
import { ceilingOf, pathOf } from '../../../../daemon/api/web/page/plot.ts'
import { troublesOf } from '../../../../daemon/api/web/page/problems.ts'
import { member } from '../http/fake/index.ts'

const V1 = { digest: '1'.repeat(64), version: 'shop:v1' }
const V2 = { digest: '2'.repeat(64), version: 'shop:v2' }

/** An app on one host for each of `states`, which are overrides of the member, its layer and the app's view of it. */
function deployed(states: { host?: object; layer?: object; view?: object }[], more: object = {}) {
  const members = states.map(({ host, layer }, at) =>
    member(`web${at}`, { ...host, layers: [{ layer: 'shop', ...V2, state: 'running', health: 'passing', ...layer }] }),
  )
  const hosts = members.map(({ id, name, status, layers: [layer] }, at) => ({
    ...layer,
    node: id,
    name,
    reachable: status === 'alive',
    problem: null,
    ...states[at].view,
  }))
  const app = { app: 'shop', group: 'web', target: V2, rollout: null, earlier: [V1], hosts, ...more }
  const fleet = { members: new Map(members.map(each => [each.id, each])), whole: true }
  const troubles = (alerts = []) => troublesOf(fleet, { apps: [app], unknown: [] }, alerts)
  return {
    app,
    troubles,
    state: () =>
      stateOf(
        fleet,
        app,
        troubles().find(each => each.app === 'shop'),
      ),
  }
}

const DOWN = { host: { status: 'failed' } }
const FAILING = { layer: { health: 'failing' } }
const RESTARTING = { layer: { state: 'starting', health: 'failing' } }
const ROLLING = { rollout: { phase: 'rolling', image: V1 } }
const behind = (state: string) => ({ layer: V1, view: { problem: 'it runs v1', standing: { state } } })
const ABORTED = { rollout: { phase: 'aborted', image: V1, remedy: { advice: 'to go back', command: 'fleetctl undo' } } }
const AMBER = 'suspect: 2 of 2 healthy, with a warning'
const JOB = { code: 'job-failed', severity: 'problem', text: 'job backup failed', remedy: '' }

test.each([
  ['serves everywhere', [{}, {}], {}, 'well: 2 of 2 healthy', []],
  ['fails on one host', [{}, FAILING], {}, 'failing: 1 of 2 healthy', ['shop in web fails on 1 of 2 hosts']],
  ['keeps restarting', [RESTARTING], {}, 'failing: 0 of 1 healthy', ['shop in web fails on 1 of 1 host']],
  ['is starting in a rollout', [RESTARTING], ROLLING, 'changing: 0 of 1 healthy', []],
  ['has lost one host', [{}, DOWN], {}, 'suspect: 1 of 2 healthy', ['web1 in web is down']],
  [
    'has lost its only host',
    [DOWN],
    {},
    'failing: 0 of 1 healthy',
    ['shop in web runs nowhere', 'web0 in web is down'],
  ],
  ['lacks replicas', [{}], { placement: { replicas: 3 } }, 'failing: 1 of 3 healthy', ['shop in web lacks 2 replicas']],
  ['is behind on one host', [{}, { layer: V1 }], {}, 'suspect: 2 of 2 healthy', []],
  ['is catching up on one host', [{}, behind('converging')], {}, 'suspect: 2 of 2 healthy', []],
  ['is held back on one host', [{}, behind('held')], {}, AMBER, ['shop in web needs attention on web1']],
  [
    'is stuck on two hosts',
    [behind('held'), behind('stuck')],
    {},
    'failing: 2 of 2 healthy, with a problem',
    ['shop in web needs attention on web1 and 1 more'],
  ],
  [
    'runs its target on a host that was written off',
    [{}, { view: { problem: 'the host was written off' } }],
    {},
    AMBER,
    ['shop in web needs attention on web1'],
  ],
  ['was aborted halfway', [{}, { layer: V1 }], ABORTED, AMBER, ['shop in web: its rollout was aborted']],
  [
    'has a failing job',
    [{}],
    { problems: [JOB] },
    'failing: 1 of 1 healthy, job failing',
    ['shop in web: job backup failed'],
  ],
  ['is stopped, on a host that is down', [DOWN], { stopped: V1 }, 'away: stopped', ['web0 in web is down']],
])('sums up an app that %s', (_, states, more, expected, summaries) => {
  const { state, troubles } = deployed(states, more)
  expect(`${state().condition}: ${state().words}`).toBe(expected)
  expect(troubles().map(({ summary }) => summary)).toEqual(summaries)
})

test('an alert replaces what the page sees of the same trouble, and warnings come last', () => {
  const alert = (kind, severity) => ({ kind, severity, group: 'web', app: 'shop', summary: kind })
  const alerts = [alert('rollback', 'warning'), alert('app-failing', 'problem')]
  const troubles = deployed([FAILING, DOWN]).troubles(alerts)
  expect(troubles.map(({ summary }) => summary)).toEqual(['app-failing', 'web1 in web is down', 'rollback'])
})

test('arranges apps by group and stack, and never merges those of one name', () => {
  const app = (group, app, stack?) => ({ group, app, ...(stack && { stack: { name: stack } }) })
  const apps = [app('staging', 'db'), app('live', 'a-web', 'a'), app('live', 'db'), app('live', 'a-db', 'a')]
  const names = (text: string) =>
    arrange(apps, text).flatMap(({ group, stacks }) => stacks.map(({ apps }) => `${group}: ${apps.map(a => a.app)}`))
  expect(names('')).toEqual(['live: db', 'live: a-db,a-web', 'staging: db'])
  expect(names(' WEB')).toEqual(['live: a-web'])
})

test('a rollback returns to the target if an aborted rollout left hosts on another release', () => {
  const rollout = { phase: 'aborted', image: { digest: '3'.repeat(64) } }
  expect(previousRelease(deployed([{}], { rollout }).app)).toEqual(V1)
  expect(previousRelease(deployed([{ layer: rollout.image }], { rollout }).app)).toEqual(V2)
})

test('only web addresses become links', () => {
  const others = ['javascript:alert(1)//https://', ' https://a.example', 'data:text/html,x', 'https://*.example.com']
  expect([...others, 'https://', 'https://a.example/b'].filter(isWebUrl)).toEqual(['https://a.example/b'])
})

test('a plot leaves a gap where nothing was measured, and its axis holds every value', () => {
  const points = [-5, 0, 1, 30].map(minute => [minute * 60_000, 5] as const)
  expect(pathOf(points, 3_600_000, 10)).toBe('M0.0 50.0h0L10.0 50.0M300.0 50.0h0')
  expect([ceilingOf([points], 1), ceilingOf([], 4)]).toEqual([8, 4])
})
