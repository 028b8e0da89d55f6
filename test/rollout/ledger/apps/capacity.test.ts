import { expect, test } from 'vitest'
import { LIMITS, type NodeId, nodeIdOf, type PublicKey } from '../../../../protocol/index.ts'
import { appsOf, decodeValue, encodeValue } from '../../../../rollout/index.ts'
import { image, NODES } from '../fixtures.ts'
import { ledgerWith } from '../formats.ts'
import { type Group, grant, group, placedOn } from '../group.ts'

const node = NODES[0]!
const host = (at: number): NodeId => nodeIdOf(image(`host ${at}`) as string as PublicKey)

function deploy(ledger: Group, layer: string, tag: string): void {
  const version = `${layer}:${tag}`
  ledger.start(version, { layer, roster: [node] })
  ledger.act({ type: 'already', node, generation: ledger.value.generation, image: image(version) })
}
const versions = (ledger: Group, layer: string): string[] => ledger.app(layer).history.map(({ version }) => version)

test("neither many restarts nor other apps' deploys push an app's previous release out of its history", () => {
  const ledger = group().roll('v1').roll('v2')
  for (let at = 0; at < 30; at++) deploy(ledger, 'db', `${at}`)
  expect(versions(ledger, 'app')).toEqual(['v1', 'v2'])
  for (let at = 0; at < 20; at++) ledger.roll('v2', { purpose: 'restart' })
  expect(versions(ledger, 'app')).toEqual(['v1', ...Array(15).fill('v2')])
})

test('still reports an app as undeployed after dropping its ledger entry to save space', () => {
  const ledger = group()
  for (let at = 0; at <= LIMITS.apps; at++) for (const tag of ['1', 'undeployed']) deploy(ledger, `app-${at}`, tag)
  expect(appsOf(ledger.value)).toHaveLength(9)
  expect(['app-0', 'app-256', 'other'].map(layer => ledger.app(layer).isRemoved)).toEqual([true, false, false])
  deploy(ledger, 'app-0', '2')
  expect(ledger.app('app-0')).toMatchObject({ isRemoved: false, phase: 'done' })
})

test("remembers an undeployed app's pinned host after many other apps are deployed and undeployed", () => {
  const placement = { ...placedOn(node).placement!, failover: null }
  const ledger = group()
    .roll('v1', { ...placedOn(node), placement })
    .roll('app:undeployed')
  for (let at = 0; at < 20; at++) for (const tag of ['1', 'undeployed']) deploy(ledger, `app-${at}`, tag)
  expect(ledger.app().undeployedFrom).toEqual({ placement, assignment: [node] })
})

test('the 257th app is refused until another is undeployed', () => {
  const ledger = group()
  ledger.value = ledgerWith(
    Object.fromEntries(Array.from({ length: LIMITS.apps }, (_, at) => [`app-${at}`, image('v1')])),
  )
  expect(() => deploy(ledger, 'new', '1')).toThrow(/has 256 apps/)
  deploy(ledger, 'app-0', 'undeployed')
  deploy(ledger, 'new', '1')
  expect(ledger.app('app-0').isRemoved).toBe(true)
})

test('trims old history so that many apps fit in the ledger', () => {
  const ledger = group()
  for (let at = 0; at < 40; at++) for (let tag = 1; tag <= 16; tag++) deploy(ledger, `app-${at}`, `${tag}`)
  expect(versions(ledger, 'app-0').slice(-2)).toEqual(['app-0:15', 'app-0:16'])
})

test('a full ledger accepts an undeploy, which frees space', () => {
  const ledger = group()
  expect(() => {
    for (let at = 0; ; at++) deploy(ledger, `app-${at}`, '1')
  }).toThrow(/is full/)
  for (const layer of ['app-0', 'app-1']) deploy(ledger, layer, 'undeployed')
  deploy(ledger, 'new', '1')
  expect(ledger.app('new').phase).toBe('done')
})

test('the ledger has room for 1,024 permits in a group of 4,096 hosts', () => {
  const roster = Array.from({ length: 4_096 }, (_, at) => host(at))
  const ledger = group().start('v1', { roster, maxUnavailable: 1_024 })
  const [permit] = ledger.act(grant(roster[0]!, { zone: 'eu-central-1a' })).value.permits
  const permits = roster.slice(0, 1_023).map((node, at) => ({ ...permit!, node, token: 1_000_000 + at }))
  ledger.value = { ...ledger.value, permits, nextToken: 2_000_000 }
  ledger.act(grant(roster[1_023]!))
  expect(decodeValue(encodeValue(ledger.value)).permits).toHaveLength(1_024)
})

test("failed images and written-off hosts stay blocked after the ledger's lists of them overflow", () => {
  const ledger = group().roll('v1')
  for (let at = 0; at < 70; at++) ledger.start(`bad ${at}`).step(node, 'rolledback')
  for (let at = 0; at < 260; at++) ledger.act({ type: 'write-off', node: host(at), reason: 'gone' })
  ledger.value = decodeValue(encodeValue(ledger.value))
  expect(() => ledger.start('bad 0')).toThrow(/--force/)
  expect(ledger.attempt(grant(host(0), { drain: true }))).toMatchObject({ refused: 'fenced' })
  expect(ledger.roll('v2', { roster: [node, host(0)] }).app().phase).toBe('done')
})
