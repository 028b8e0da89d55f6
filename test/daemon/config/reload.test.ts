import { expect, test } from 'vitest'
import type { Config } from '../../../daemon/config/index.ts'
import { changesBetween } from '../../../daemon/config/reload.ts'

test('requires a restart when a non-reloadable setting is removed from the file', () => {
  const with_ = { name: 'a', logLevel: 'info', oci: '127.0.0.1:5000' } as Config
  const without = { name: 'a', logLevel: 'debug' } as Config
  expect(changesBetween(with_, without, with_)).toEqual({ now: ['logLevel'], atRestart: ['oci'] })
  expect(changesBetween(without, with_, with_)).toEqual({ now: ['logLevel'], atRestart: [] })
})
