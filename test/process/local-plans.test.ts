import { isDeepStrictEqual } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Imported } from '../../protocol/index.ts'
import { eventually } from '../support/wait.ts'
import { type Voyage, voyage } from './voyage.ts'

let at: Voyage
beforeAll(async () => {
  at = await voyage()
})
afterAll(() => at?.box.close())

test('an offline device applies a plan from a bundle, and the group converges when it reconnects', async () => {
  const bundle = await at.atSea('v1')
  const { plans } = await at.ship.json<Imported>('image', 'import', bundle)
  expect(plans).toEqual([{ group: 'ships', generation: 1, started: true, reason: '' }])
  expect(await at.reaches(at.ship, 'done')).toMatchObject({ generation: 1, ok: 1, total: 1 })
  await at.shows(at.ship, 'nav:v1')

  await at.inPort()
  await at.reaches(at.shore, 'done')
  await at.shows(at.shore, 'nav:v1')
  // Poll, because on a busy machine `ship` may briefly mark the voter `shore` as failed, and then report its own view
  // of the rollout instead of the ledger's.
  await eventually(
    'both to say the same',
    async () => isDeepStrictEqual(await at.status(at.ship), await at.status(at.shore)),
    { seconds: 60 },
  )
})
