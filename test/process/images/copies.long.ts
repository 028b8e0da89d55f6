import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Copies, ImageCopies } from '../../../protocol/api/images.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { heldOf, verify } from './support.ts'

// Replicates an image to three members, and then kills the members that hold a replica, one by one.

const ZONES = ['a', 'a', 'b', 'b', 'c']
let box: Sandbox
let alive: Daemon[]

beforeAll(async () => {
  box = await sandbox()
  alive = await box.fleet(ZONES.length, at => ({ zone: ZONES[at]! }))
})
afterAll(() => box?.close())

const copiesAt = async (daemon: Daemon, image: string): Promise<Copies | null> =>
  (await daemon.json<ImageCopies>('--timeout', '60s', 'image', 'peers', image)).copies
const build = async (name: string, mib: number): Promise<string> => {
  const file = join(box.dir, `${name}.bin`)
  writeFileSync(file, randomBytes(mib * 2 ** 20))
  return (await alive[0]!.json<{ digest: string }>('image', 'build', file, '--name', name, '--version', 'v1')).digest
}
const kill = async (name: string): Promise<void> => {
  const daemon = alive.find(each => each.name === name)!
  daemon.kill('SIGKILL')
  await daemon.exited()
  alive = alive.filter(each => each !== daemon)
}
/** Waits until every live member sees three complete replicas, and returns their holders. */
async function threeKeep(image: string): Promise<string[]> {
  const names = new Set(alive.map(({ name }) => name))
  let seen: unknown
  await eventually(
    `three of ${[...names].join(', ')} to keep ${image.slice(0, 12)}`,
    async () => {
      const all = await Promise.all(alive.map(daemon => copiesAt(daemon, image)))
      seen = all
      return all.every(
        copies => copies?.keepers.length === 3 && copies.keepers.every(({ name, whole }) => whole && names.has(name)),
      )
    },
    { seconds: 60, everyMs: 250, seen: () => seen },
  )
  return (await copiesAt(alive[0]!, image))!.keepers.map(({ name }) => name)
}

test('replicates an image to three zones, and replaces a lost replica within a minute', async () => {
  const image = await build('kept', 2)
  const replicated = await alive[0]!.json<ImageCopies>('--timeout', '120s', 'image', 'replicate', 'kept:v1')
  expect(replicated.copies).toMatchObject({ wanted: 3 })
  expect(new Set(replicated.copies!.keepers.map(({ zone }) => zone))).toEqual(new Set(['a', 'b', 'c']))

  await kill('n0')
  const [first] = await threeKeep(image)
  const since = performance.now()
  await kill(first!)
  const now = await threeKeep(image)
  console.log(
    `three keep it again ${((performance.now() - since) / 1000).toFixed(1)} s after one was killed: ${now.join(', ')}`,
  )
  for (const daemon of alive) expect(await verify(daemon, image)).toBe(0)
}, 400_000)

test('refuses to remove a replicated image until its replication is turned off', async () => {
  const image = await build('let-go', 1)
  await alive[0]!.json('--timeout', '120s', 'image', 'replicate', image, '--copies', '2')
  const { keepers } = (await copiesAt(alive[0]!, image))!
  const keeper = alive.find(({ name }) => name === keepers[0]!.name)!
  const refused = await keeper.ctl('image', 'rm', image)
  expect(refused.code).toBe(5)
  expect(refused.stderr).toContain('this node keeps a copy for the fleet')

  await alive[0]!.json('image', 'replicate', 'let-go:v1', '--copies', '0')
  await eventually('the keeper to know', async () => (await copiesAt(keeper, image)) === null)
  await keeper.json('image', 'rm', image)
  expect(await heldOf(keeper, image)).toBeUndefined()
})
