import { expect, test } from 'vitest'
import {
  describeObstacles,
  type Host,
  type Target,
  type Verdict,
  verdictOf,
} from '../../../../cli/hosts/upgrade/survey.ts'
import { isOlder } from '../../../../cli/version.ts'
import { image, NODES } from '../../../rollout/ledger/fixtures.ts'

const target: Target = { digest: image('new'), version: '0.3.0', architecture: 'x64' }
const host = (change: Partial<Host>): Host => ({
  id: NODES[0]!,
  name: 'a',
  group: 'web',
  status: 'alive',
  version: '0.2.0',
  features: ['releases', 'agent:x64'],
  layers: [],
  ...change,
})
const running = (name: string, version = 'fleetd:x'): Host['layers'] => [
  { layer: 'agent', digest: image(name), version, state: 'running', progress: 1 },
]
const ARM = ['releases', 'agent:arm64']

test.each<[string, Partial<Host>, Verdict, Verdict]>([
  ['an older packaged daemon', {}, 'outdated', 'outdated'],
  ['a packaged daemon of the same version', { version: '0.3.0' }, 'current', 'outdated'],
  ['the same image', { version: '0.3.0', layers: running('new') }, 'current', 'current'],
  ['another build of the same version', { version: '0.3.0', layers: running('old') }, 'outdated', 'outdated'],
  ['a newer version', { version: '0.10.0' }, 'newer', 'outdated'],
  ['no agent layer', { features: ['releases'] }, 'no-layer', 'no-layer'],
  ['no agent layer and the same version', { features: ['releases'], version: '0.3.0' }, 'current', 'current'],
  ['an app named agent', { features: ['releases'], layers: running('old') }, 'no-layer', 'no-layer'],
  ['0.1 and an image of fleetd', { features: [], layers: running('old') }, 'outdated', 'outdated'],
  ['0.1 and an app named agent', { features: [], layers: running('old', 'zabbix:1') }, 'no-layer', 'no-layer'],
  ['another architecture', { features: ARM }, 'other-architecture', 'other-architecture'],
  ['another architecture and the same version', { features: ARM, version: '0.3.0' }, 'current', 'current'],
  ['the status failed', { status: 'failed' }, 'unreachable', 'unreachable'],
])('decides whether to upgrade a host with %s, with and without --force', (_, change, plain, forced) => {
  expect([false, true].map(force => verdictOf(host(change), target, force))).toEqual([plain, forced])
})

test('prints one line for all hosts that cannot be upgraded for the same reason', () => {
  const hosts = [host({ name: 'b', features: [] }), host({ features: [] }), host({ name: 'c', features: ARM })]
  expect(describeObstacles(hosts, target, false)).toEqual([
    expect.stringMatching(/^a, b: the host has no agent layer, so it cannot self-upgrade; install the package there/),
    expect.stringMatching(/^c: the host is arm64 but the package is for x64; upgrade group web/),
  ])
})

test('orders versions numerically, puts pre-releases before their release and ignores build metadata', () => {
  const ordered = ['0.9.0', '0.10.0-rc.2', '0.10.0-rc.10', '0.10.0', '1.0.0']
  for (const [i, a] of ordered.entries()) for (const [j, b] of ordered.entries()) expect(isOlder(a, b)).toBe(i < j)
  expect(isOlder('1.0.0+a-1', '1.0.0')).toBe(false)
})
