import { expect, test } from 'vitest'
import { statusColumns } from '../../../../cli/apps/status/table.ts'
import { createPaint } from '../../../../cli/output/paint.ts'
import { table } from '../../../../cli/output/table.ts'
import type { AppHost, AppView, Digest, Health, NodeId } from '../../../../protocol/index.ts'

const V1 = { digest: 'a'.repeat(64) as Digest, version: 'shop:v1' }
const V2 = { digest: 'b'.repeat(64) as Digest, version: 'shop:v2' }

function host(image: typeof V1, health: Health): AppHost {
  return { node: 'id' as NodeId, name: 'alpha', reachable: true, problem: null, health, ...image }
}

const SHOP: AppView = {
  app: 'shop',
  group: 'web',
  target: V1,
  rollout: null,
  earlier: [],
  pace: null,
  onTarget: 1,
  healthy: 1,
  hosts: [
    host(V1, 'passing'),
    host(V2, 'passing'),
    host(V2, 'failing'),
    { ...host(V2, 'passing'), standing: { state: 'unselected', reason: '' } },
  ],
}

test.each([
  ['rolling', V1, ['v2', '2/3', '2/3', 'rolling, from v1']],
  ['canary', null, ['v2', '2/3', '2/3', 'canary']],
  ['paused', V1, ['v2', '2/3', '2/3', 'paused, from v1']],
  ['reversing', V1, ['v1', '1/3', '2/3', 'rolling back from v2']],
  ['rolled-back', V1, ['v1', '1/3', '2/3', 'rolled back from v2']],
  ['aborted', V1, ['v1', '1/3', '2/3', 'aborted while deploying v2']],
] as const)('shows the target version and the host counts in rollout phase %s', (phase, target, cells) => {
  const app: AppView = { ...SHOP, target, rollout: { generation: 2, phase, image: V2, reason: '' } }
  const [, row] = table(statusColumns([app]), [app], createPaint(false)).split('\n')
  expect(row!.split(/ {2,}/).slice(2)).toEqual(cells)
})
