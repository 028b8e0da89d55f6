import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import {
  assertPolicyUnderstood,
  type Millis,
  POLICY,
  type Policy,
  parseKeyFile,
  sign,
  withPolicy,
} from '../../../protocol/index.ts'
import { type Bench, bench } from '../support.ts'

let ctl: Bench
beforeAll(async () => {
  ctl = await bench()
})
beforeEach(async () => {
  await ctl.claimed()
  announce('releases', 'signed-orders')
})
afterAll(() => ctl.close())

const policy = (): Policy => ctl.fake.authority!.policy
const edit = (script: string) => ctl.run(['policy', 'edit'], { env: { EDITOR: `sed -i '${script}'` } })

function announce(...features: string[]): void {
  ctl.fake.members = ctl.fake.members.map(member => ({ ...member, features }))
}

async function apply(change: object, ...flags: string[]) {
  const file = join(ctl.dir, 'policy.yaml')
  writeFileSync(file, stringify({ ...parse((await ctl.run(['policy', 'show', '--yaml'])).stdout), ...change }))
  return ctl.run(['policy', 'apply', file, ...flags])
}

describe('policy fields from a newer release', () => {
  const [KEY, OTHER] = ['ab'.repeat(32), 'cd'.repeat(32)]
  const grant = (app: string, key = KEY) => ({ key, apps: [app], groups: ['web'], secrets: [] })
  const ADDED = {
    retention: { days: 30, note: 'a\nthreshold: 9' },
    critical: ['pushes'],
    deployers: [
      { ...grant('shop'), expires: 2031 },
      { ...grant('cart'), expires: 2032 },
    ],
  }
  const KEPT = { ...ADDED, version: 3, groups: { '*': { spread: 'racks' } } }

  beforeEach(() => {
    const authority = ctl.fake.authority!
    const groups = { '*': { ...policy().groups['*'], spread: 'racks' } }
    const body = { ...policy(), ...ADDED, groups, version: 2, previous: authority.chain[0]!.id } as unknown as Policy
    const key = parseKeyFile(readFileSync(ctl.keyFile, 'utf8'))
    ctl.fake.authority = withPolicy(authority, sign(POLICY, authority.fleet, Date.now() as Millis, body, [key]).bytes)
  })

  test('shows unknown fields as YAML comments and does not count them as changes', async () => {
    expect((await ctl.run(['policy', 'show', '--yaml'])).stdout).toContain('#   groups.*.spread: "racks"')
    expect((await apply({})).stdout).toMatch(/^no changes/)
  })

  test('policy edit preserves unknown fields', async () => {
    await edit('s/^pushes: .*/pushes: publishers/')
    expect(policy()).toMatchObject({ ...KEPT, pushes: 'publishers' })
  })

  test('policy apply preserves unknown fields, and a new group inherits those of the "*" group', async () => {
    await apply({ groups: { '*': {}, db: { maxUnavailable: 1 } } })
    expect(policy()).toMatchObject({ ...KEPT, groups: { ...KEPT.groups, db: { spread: 'racks' } } })
  })

  test('--add-deployer preserves unknown fields, even in the deployer entry that it replaces', async () => {
    await ctl.json('policy', 'edit', '--add-deployer', KEY, '--apps', 'cart', '--groups', 'web', '--secrets', 'TOKEN')
    expect(policy()).toMatchObject({ ...KEPT, deployers: [{ expires: 2031 }, { expires: 2032, secrets: ['TOKEN'] }] })
  })

  test('keeps unknown fields on an edited deployer entry and does not copy them to a new entry', async () => {
    await apply({ deployers: [grant('store'), grant('cart')] })
    await apply({ deployers: [grant('store'), grant('cart', OTHER), grant('blog', 'ef'.repeat(32))] })
    expect(policy().deployers).toEqual([
      { ...grant('store'), expires: 2031 },
      { ...grant('cart', OTHER), expires: 2032 },
      grant('blog', 'ef'.repeat(32)),
    ])
  })

  test('rejects an edit if it is unclear which deployer entry should keep the unknown fields', async () => {
    expect(await apply({ deployers: [grant('store')] })).toMatchObject({
      code: 5,
      stderr: expect.stringContaining('change one grant at a time'),
    })
  })

  test('lists the unknown fields of a removed deployer entry in the diff', async () => {
    const { stdout } = await apply({ deployers: [grant('cart')] }, '--dry-run')
    expect(stdout).toContain('- setting from a newer fleetd version, deployers.abababababab.expires: 2031')
  })
})

describe('signedOrders', () => {
  test('refuses to set signedOrders while any member runs fleetd 0.1', async () => {
    announce()
    expect(await apply({ signedOrders: true })).toMatchObject({
      code: 5,
      stderr: expect.stringMatching(/cannot set signedOrders: fleetd on \w.* is too old/),
    })
    expect(policy().version).toBe(1)
  })

  test('policy edit toggles signedOrders, and policy apply keeps the setting if the file omits it', async () => {
    await edit('s/^# signedOrders/signedOrders/')
    expect((await ctl.run(['policy', 'show'])).stdout).toMatch(/orders +voters accept only signed orders/)
    announce()
    await apply({ signedOrders: undefined, pushes: 'publishers' })
    expect(policy()).toMatchObject({ version: 3, signedOrders: true })
    await edit('/^signedOrders/d')
    expect(policy()).toMatchObject({ version: 4, signedOrders: false })
  })

  test('prevents an older fleetctl from dropping signedOrders', () => {
    expect(() => assertPolicyUnderstood({ ...policy(), signedOrders: true }, policy(), [])).toThrow(/upgrade fleetctl/)
  })
})

describe('reclaimAfter', () => {
  const set = (reclaimAfter: unknown) => apply({ groups: { '*': { reclaimAfter } } })

  test('refuses to set reclaimAfter while any member runs fleetd 0.2', async () => {
    expect(await set('10m')).toMatchObject({
      code: 5,
      stderr: expect.stringMatching(/cannot set reclaimAfter.*too old/),
    })
  })

  test('sets, shows and removes reclaimAfter, and preserves it across other edits', async () => {
    announce('releases', 'app-ledger')
    expect(await set('1.5 minutes')).toMatchObject({ code: 0 })
    expect((await ctl.run(['policy', 'show'])).stdout).toContain('reclaimed after 90s')
    await edit('s/^pushes: .*/pushes: publishers/')
    await ctl.run(['policy', 'edit', '--add-deployer', 'ab'.repeat(32), '--apps', 'shop', '--groups', 'web'])
    expect(policy()).toMatchObject({ version: 4, groups: { '*': { reclaimAfter: 90_000 } } })
    expect((await apply({ groups: { '*': {} } }, '--dry-run')).stdout).toContain('failed hosts are not reclaimed')
    await set(undefined)
    expect(policy().groups['*']).not.toHaveProperty('reclaimAfter')
  })

  test.each([
    [600, 'such as 600s'],
    ['5s', 'from 10s'],
    ['10M', 'M could mean months'],
  ])('rejects a reclaimAfter of %s', async (time, message) => {
    expect(await set(time)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) })
  })
})
