import { expect, test } from 'vitest'
import { scopeOf } from '../../../../daemon/api/http/deployer-scope.ts'

test('a deployer sees failure details for its own app, but only the error code for other apps', () => {
  const deployers = {
    grantsOf: () => [{ apps: ['shop'], groups: ['web'] }],
    layerOf: (_group, generation) => (generation === 1 ? 'shop' : 'billing'),
  }
  const { status } = scopeOf('key' as never, deployers as never)
  const failed = generation =>
    ({
      group: 'web',
      generation,
      reason: 'n1 failed: hunter2',
      cause: { code: 'host-failed', detail: 'hunter2' },
    }) as never
  expect(status(failed(1))).toEqual(failed(1))
  expect(status(failed(2)).cause?.code).toBe('host-failed')
  expect(JSON.stringify(status(failed(2)))).not.toContain('hunter2')
})
