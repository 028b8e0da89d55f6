import { expect, test } from 'vitest'
import { outcomesOf } from '../../../../cli/apps/stack/outcomes.ts'
import { stackViewsOf } from '../../../../daemon/rollout/index.ts'
import { placedOn } from '../../../rollout/ledger/group.ts'
import { HOST, shop } from '../../../rollout/ledger/stack.ts'

test('a failed deploy says what became of each other service, and why', () => {
  const stack = shop(['db', 'cache', 'old', 'api', 'web', 'late']).start({
    db: { keep: true },
    cache: { version: 'cache:v1', ...placedOn(HOST) },
    old: { version: 'old:undeployed', keep: true },
    api: {},
    added: {},
    web: {},
    late: { healthy: [5] },
  })
  for (const service of ['db', 'cache', 'old', 'api', 'added']) stack.update(service)
  stack.update('web', 'rolledback').move('revert', 'late').move('revert', 'added').move('revert', 'api').update('api')
  expect(outcomesOf(stackViewsOf(stack.ledger.value)[0]!, app => app !== 'shop-late')).toEqual([
    '  services that kept their new release, because they have data or cannot be rolled back: db',
    '  services that were only restarted, scaled or moved: cache',
    '  services that were removed: old',
    '  services that went back: api',
    '  services that were stopped: added',
    '  services that were left as they were: late',
  ])
})
