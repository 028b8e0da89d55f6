import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import type { Policy, PublicKey } from '../../../protocol/index.ts'
import { parseKeyFile } from '../../../protocol/index.ts'
import type { Fake } from '../../daemon/api/http/fake/index.ts'
import { type Bench, bench } from '../support.ts'

// Tests `policy apply` and `policy edit`. A change needs signatures from operators of both the old and the new policy.

let ctl: Bench
let fake: Fake
let count = 0
const keys: { file: string; key: PublicKey }[] = []
beforeAll(async () => {
  ctl = await bench()
  for (const name of ['second', 'third']) {
    const file = join(ctl.dir, `${name}.key`)
    await ctl.json('--key', file, 'key', 'new')
    keys.push({ file, key: parseKeyFile(readFileSync(file, 'utf8')).publicKey })
  }
})
beforeEach(async () => {
  fake = await ctl.claimed()
})
afterAll(() => ctl.close())

const policy = (): Policy => fake.authority!.policy
/** Writes the current policy, with `change` applied, to a YAML file and returns its path. */
async function changed(change: Record<string, unknown>): Promise<string> {
  const { stdout } = await ctl.run(['policy', 'show', '--yaml'])
  const file = join(ctl.dir, `policy-${count++}.yaml`)
  writeFileSync(file, stringify({ ...parse(stdout), ...change }))
  return file
}
const apply = (file: string, ...more: string[]) => ctl.run(['policy', 'apply', file, ...more])

test('show --yaml prints the current policy, and applying that output changes nothing', async () => {
  const file = await changed({})
  expect(parse(readFileSync(file, 'utf8'))).toEqual({
    operators: policy().operators,
    threshold: 1,
    publishers: policy().publishers,
    pushes: 'members',
    groups: { '*': {} },
  })
  const { code, stdout } = await apply(file)
  expect({ code, stdout }).toEqual({ code: 0, stdout: 'no changes: policy 1 already has these settings\n' })
  expect(policy().version).toBe(1)
})

test('applies a maxUnavailable change with one signature and preserves genesisVoters', async () => {
  const file = await changed({ groups: { '*': {}, web: { maxUnavailable: '25%' } } })
  const shown = await apply(file, '--dry-run')
  expect(shown.stdout).toBe('policy 2:\n  group web: at most 25% down at once\n')
  expect(policy().version).toBe(1)
  expect((await apply(file)).stdout).toMatch(/^policy 2 is in force here/)
  const { genesisVoters } = policy().groups['*']!
  expect(policy()).toMatchObject({ version: 2, groups: { web: { maxUnavailable: '25%', genesisVoters } } })
})

test("adding an operator and raising the signature threshold to two needs the new operator's signature", async () => {
  const [second, third] = keys as [(typeof keys)[0], (typeof keys)[0]]
  const file = await changed({ operators: [...policy().operators, second.key], threshold: 2 })
  expect((await apply(file, '--dry-run')).stdout).toMatch(
    /\+ operator .*\n {2}threshold: 2 \(was 1\); .*\nWarning: all 2 operators/,
  )
  const alone = await apply(file)
  expect(alone).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(
      /1 more signature from the operators of policy 2; .*--sign FILE.*policy approve FILE/,
    ),
  })
  const kept = join(ctl.dir, 'policy.signed')
  expect(await ctl.json('policy', 'apply', file, '--sign', kept)).toEqual({
    file: kept,
    version: 2,
    missing: { current: 0, own: 1 },
  })
  expect((await apply(file, '--sign', kept)).stderr).toMatch(/already exists/)
  const stranger = await ctl.run(['policy', 'approve', kept, '--key', third.file])
  expect(stranger).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('not an operator in either policy 1 or the new policy'),
  })
  expect(policy().version).toBe(1)
  // A second signature from the same operator does not count.
  expect(await ctl.json('policy', 'approve', kept)).toMatchObject({ missing: { current: 0, own: 1 } })
  const done = await ctl.run(['policy', 'approve', kept, '--key', second.file])
  expect(done).toMatchObject({ code: 0, stdout: expect.stringMatching(/^policy 2 is in force/) })
  expect(policy()).toMatchObject({ version: 2, threshold: 2, operators: { length: 2 } })
  const late = await ctl.run(['policy', 'approve', kept, '--key', second.file])
  expect(late).toMatchObject({ code: 6, stderr: expect.stringMatching(/is not based on the current policy 2/) })
})

test('replacing the operator requires signatures from both the old and the new operator', async () => {
  const [second] = keys as [(typeof keys)[0]]
  const file = await changed({ operators: [second.key] })
  const alone = await apply(file, '--key', second.file)
  expect(alone).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('1 more signature from the operators of policy 1'),
  })
  const kept = join(ctl.dir, 'handed.signed')
  await ctl.json('policy', 'apply', file, '--sign', kept)
  await ctl.json('policy', 'approve', kept, '--key', second.file)
  expect(policy()).toMatchObject({ version: 2, operators: [second.key] })
})

test("replacing an operator re-signs that operator's revocations with the new operator's key", async () => {
  const [second] = keys as [(typeof keys)[0]]
  expect(await ctl.run(['revoke', 'beta', '--reason', 'stolen'])).toMatchObject({ code: 0 })
  const by = () => [...fake.authority!.revoked.values()].map(({ body, signers }) => [body.reason, ...signers])
  expect(by()).toEqual([['stolen', policy().operators[0]]])
  const file = await changed({ operators: [second.key] })
  const kept = join(ctl.dir, 'revoked.signed')
  await ctl.json('policy', 'apply', file, '--sign', kept)
  await ctl.json('policy', 'approve', kept, '--key', second.file)
  expect(by()).toEqual([['stolen', second.key]])
})

test.each<[string, Record<string, unknown>, number, RegExp]>([
  [
    'a threshold above the number of operators',
    { threshold: 2 },
    2,
    /2 signatures are required, but the policy has only 1 operator/,
  ],
  ['an unknown key', { operator: [] }, 2, /policy-\d+\.yaml:\d+: unknown key operator; did you mean operators/],
  ['an unknown key in a group', { groups: { web: { maxDown: 1 } } }, 2, /:\d+: unknown key groups\.web\.maxDown/],
  ['a budget of zero', { groups: { '*': { maxUnavailable: 0 } } }, 2, /groups\.\*\.maxUnavailable/],
  ['an invalid publisher key', { publishers: ['me'] }, 2, /publishers\.0/],
  [
    'changed genesis voters',
    { groups: { '*': { genesisVoters: ['12D3KooWGgAJF2KhNzna2fkpNMe4zhg1vAoMQjJpjLdM2SGcHNo9'] } } },
    5,
    /set by an earlier policy/,
  ],
])('rejects a policy with %s', async (_, change, code, stderr) => {
  expect(await apply(await changed(change))).toMatchObject({ code, stderr: expect.stringMatching(stderr) })
  expect(policy().version).toBe(1)
})

test('policy edit applies the changes, or keeps the edited file if they cannot be applied', async () => {
  const edit = (script: string) => ctl.run(['policy', 'edit'], { env: { EDITOR: script } })
  expect((await edit('true')).stdout).toBe('nothing was changed\n')
  expect((await edit("sed -i 's/^pushes: .*/pushes: publishers/'")).stdout).toMatch(/^policy 2 is in force/)
  expect(policy().pushes).toBe('publishers')
  const broken = await edit("sed -i 's/^threshold: .*/threshold: 5/'")
  expect(broken).toMatchObject({ code: 2, stderr: expect.stringMatching(/your edits are saved in (\S+);/) })
  const [, kept] = /saved in (\S+);/.exec(broken.stderr)!
  expect(readFileSync(kept!, 'utf8')).toMatch(/threshold: 5/)
  expect(await edit('false')).toMatchObject({ code: 2, stderr: expect.stringContaining('nothing was applied') })
  expect(await ctl.run(['policy', 'edit'], { env: { EDITOR: '', VISUAL: '' } })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('policy show --yaml'),
  })
  expect(policy().version).toBe(2)
})

test('policy edit fails with a conflict if someone else changes the policy in the meantime', async () => {
  const go = join(ctl.dir, 'go')
  const editor = `while [ ! -e ${go} ]; do sleep 0.05; done; sed -i 's/^pushes: .*/pushes: publishers/'`
  const editing = ctl.run(['policy', 'edit'], { env: { EDITOR: editor } })
  const { version } = policy()
  const other = await changed({ groups: { '*': {}, web: { maxUnavailable: 2 } } })
  expect(await apply(other)).toMatchObject({ code: 0 })
  writeFileSync(go, '')
  expect(await editing).toMatchObject({ code: 6, stderr: expect.stringContaining('changed while you were editing') })
  expect(policy().version).toBe(version + 1)
})

test('adds, shows and removes a deployer key, and keeps the key when other policy settings change', async () => {
  const { key } = keys[0]!
  const add = ['policy', 'edit', '--add-deployer', key, '--apps', 'shop, cart', '--groups', 'web']
  const members = fake.handlers['GET /v1/members']
  const announce = (features: string[]): void => {
    fake.handlers['GET /v1/members'] = async (...args) => ({
      members: (await members(...args)).members.map(each => ({ ...each, features })),
    })
  }
  announce([])
  expect((await ctl.run(add)).stderr).toMatch(/cannot add a deployer: fleetd on \w.* is too old/)
  announce(['releases'])
  await ctl.json(...add)
  await ctl.json(...add, '--secrets', 'TOKEN')
  const deployers = [{ key, apps: ['shop', 'cart'], groups: ['web'], secrets: ['TOKEN'] }]
  expect(policy().deployers).toEqual(deployers)
  expect((await ctl.run(['policy', 'show'])).stdout).toContain(`${key} deploys shop, cart to web; secrets TOKEN`)
  await apply(await changed({ pushes: 'publishers' }))
  await apply(await changed({ pushes: 'members', deployers: undefined }))
  expect(policy()).toMatchObject({ version: 5, deployers })
  await ctl.json('policy', 'edit', '--remove-deployer', key)
  expect(policy().deployers).toBeUndefined()
})

test.each([
  ['adding an entry under a protected *', { '*': { protected: true } }, { '*': { protected: true }, db: {} }],
  ['deleting a protected entry', { '*': {}, db: { protected: true } }, { '*': {} }],
])('warns signers that %s lets hosts be updated without consent', async (_, before, after) => {
  await apply(await changed({ groups: before }))
  const { stdout } = await apply(await changed({ groups: after }), '--dry-run')
  expect(stdout).toContain('group db: hosts are updated without consent')
})

test("policy show prints the policy's digest and says if only publishers may push images", async () => {
  const show = async () => (await ctl.run(['policy', 'show'])).stdout
  expect(await show()).toMatch(new RegExp(`digest +${fake.authority!.chain[0]!.id}`))
  await apply(await changed({ pushes: 'publishers' }))
  const shown = await show()
  expect(shown).toMatch(new RegExp(`digest +${fake.authority!.chain[1]!.id}`))
  expect(shown).toMatch(/pushes +only publisher hosts/)
})
