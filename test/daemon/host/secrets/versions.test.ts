import { expect, test } from 'vitest'
import { retentionIn, versionsToKeep } from '../../../../daemon/host/secrets/versions.ts'
import { type Digest, LIMITS, SECRET, sha256, sign } from '../../../../protocol/index.ts'
import { at, fleet, HOUR } from '../../../protocol/fleet.ts'

const { id, operator } = fleet()
const version = (offset: number, keep: Digest[] = []) =>
  sign(SECRET, id, at(offset), { group: 'web', name: 'A', payload: sha256(Buffer.from('a')), hosts: [], keep }, [
    operator,
  ])

/**
 * Updates a secret 200 times while the ledger references the secret's first version. Returns the ids of all versions
 * (`all`) and of the retained ones (`keep`).
 */
function afterManySets(isComplete: boolean): { readonly all: Digest[]; readonly keep: Digest[] } {
  let current = version(0)
  const all = [current.id]
  for (let n = 1; n <= 200; n++) {
    current = version(n * HOUR, versionsToKeep(current, { versions: [all[0]!], isComplete }))
    all.push(current.id)
  }
  return { all, keep: current.body.keep }
}

test("retains a secret's previous eight versions and any version that the ledger references", () => {
  const { all, keep } = afterManySets(true)
  expect(keep).toEqual([...all.slice(-9, -1).reverse(), all[0]])
})

test('keeps as many versions of a secret as the limit allows while the ledger is unreadable', () => {
  const { all, keep } = afterManySets(false)
  expect(keep).toHaveLength(LIMITS.secretVersions)
  expect(keep).toContain(all[0])
})

test('retains both of two concurrently set versions', () => {
  const history = [version(0), version(HOUR), version(HOUR + 1_000)]
  expect(history.map(retentionIn(history))).toEqual(['dropped', 'kept', 'kept'])
})
