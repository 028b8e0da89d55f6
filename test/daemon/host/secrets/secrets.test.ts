import { mkdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { openNewEntry, type SecretEntry } from '../../../../daemon/host/secrets/index.ts'
import {
  type Digest,
  decode,
  encode,
  generateKeyPair,
  LIMITS,
  POLICY,
  REVOCATION,
  sign,
  withPolicy,
  withRevocation,
} from '../../../../protocol/index.ts'
import { at, HOUR, NOW, policy, refusal, thrown } from '../../../protocol/fleet.ts'
import { eventually } from '../../../support/wait.ts'
import { filesOf, type Host, holds, never, resolved, Site } from './support.ts'

let site: Site
let a: Host
beforeEach(async () => {
  site = new Site()
  a = await site.add('a', 'web')
})
afterEach(() => site.close())

async function published(...args: Parameters<Site['entry']>): Promise<SecretEntry> {
  const entry = site.entry(...args)
  await a.secrets.publish(entry, never)
  return entry
}
const outcomes = async (through: Host, entry: SecretEntry) =>
  Object.fromEntries((await through.secrets.publish(entry, never)).map(({ name, outcome }) => [name, outcome]))
const request = async (from: Host, to: Host, service: string, body: unknown): Promise<unknown> =>
  decode(await from.network.request(to.id, service, encode(body), { signal: never }), LIMITS.rpcMessage)
const fetchAs = (from: Host, { statement }: SecretEntry, certificate = from.certificate) =>
  request(from, a, 'secret-fetch', { certificate, versions: [statement.id] })

describe('secret access control', () => {
  test("only invited or allowlisted hosts store a group's secret", async () => {
    const [named, claimer, outsider] = [
      await site.add('named', undefined),
      await site.add('claimer', undefined),
      await site.add('outsider', 'db'),
    ]
    const entry = site.entry('first-value', { hosts: [named.id] })
    expect(await outcomes(outsider, entry)).toEqual({ a: 'stored', named: 'stored', claimer: 'not-admitted' })
    const held = await Promise.all([a, named, claimer, outsider].map(host => holds(host, 'first-value')))
    expect(held).toEqual([true, true, false, false])
    expect((await stat((await filesOf(a))[0]!)).mode & 0o777).toBe(0o600)
    for (const { notes } of [a, outsider])
      expect(notes).toMatchObject([{ by: site.fleet.operator.publicKey, text: 'secret TOKEN of group web was set' }])
    await expect(resolved(claimer, entry)).rejects.toEqual(
      refusal('unauthorized', /not authorized to hold.*--group web --allow-host/),
    )
  })

  test("an invite that names no group can give a host one group's secrets", async () => {
    await site.add('stayed', undefined, 'web', { secretsOf: 'web' })
    await site.add('moved', undefined, 'web', { secretsOf: 'default' })
    expect(await outcomes(a, site.entry('first-value'))).toEqual({
      a: 'stored',
      stayed: 'stored',
      moved: 'not-admitted',
    })
  })

  test("withholds a secret from a host not invited to its group, even with another host's certificate", async () => {
    const entry = await published('first-value')
    const [b, claimer, outsider] = [
      await site.add('b', 'web'),
      await site.add('claimer', undefined),
      await site.add('outsider', 'db'),
    ]
    expect(await fetchAs(b, entry)).toMatchObject({ entries: [expect.anything()] })
    const withheld = { entries: [], withheld: [entry.statement.id] }
    expect(await fetchAs(claimer, entry)).toEqual(withheld)
    expect(await fetchAs(outsider, entry)).toEqual(withheld)
    expect(await fetchAs(claimer, entry, b.certificate)).toEqual(withheld)
  })

  test('withholds a secret from a revoked host even if it was invited to the group and allowlisted', async () => {
    const b = await site.add('b', 'web')
    const revocation = sign(REVOCATION, site.fleet.id, NOW, { node: b.id, reason: 'lost' }, [site.fleet.operator])
    site.authority = withRevocation(site.authority, revocation.bytes)
    const entry = site.entry('first-value', { hosts: [b.id] })
    expect(await outcomes(a, entry)).toEqual({ a: 'stored', b: 'failed' })
    await expect(fetchAs(b, entry)).rejects.toEqual(refusal('refused', /revoked/))
  })

  test('refuses to store a secret that is for other hosts, lacks an operator signature or was altered', async () => {
    const claimer = await site.add('claimer', undefined)
    const store = (to: Host, { statement, payload }: SecretEntry) =>
      request(to === a ? claimer : a, to, 'secret-store', [statement.bytes, payload])
    await expect(store(claimer, site.entry('x'))).rejects.toEqual(refusal('unauthorized', /not authorized to hold/))
    await expect(store(a, site.entry('x', { group: 'db' }))).rejects.toEqual(
      refusal('unauthorized', /not authorized to hold/),
    )
    for (const value of ['x', null])
      await expect(store(a, site.entry(value, {}, claimer.key))).rejects.toEqual(refusal('unauthorized', /operator/))
    const changed = { ...site.entry('x'), payload: site.entry('y').payload }
    await expect(store(a, changed)).rejects.toEqual(refusal('corrupt', /not the one that was signed/))
    await expect(store(a, site.entry('a\0b'))).rejects.toEqual(refusal('corrupt', /NUL/))
    expect([...(await filesOf(a)), ...(await filesOf(claimer))]).toEqual([])
  })

  test('setting a secret fails if no host is allowed or able to store it', async () => {
    await site.add('claimer', undefined, 'db')
    await expect(published('x', { group: 'db' })).rejects.toEqual(refusal('refused', /--allow-host claimer/))
    await writeFile(join(a.dir, 'secrets'), 'a file in the way')
    await expect(published('x')).rejects.toEqual(refusal('unavailable', /no host stored secret TOKEN: a: /))
    expect(a.notes).toEqual([])
  })

  test("accepts a removed operator's secrets only if they predate the removal", async () => {
    const entry = await published('first-value')
    const { operator, first, id } = site.fleet
    const successor = generateKeyPair()
    const body = policy([successor], { version: 2, previous: first.id })
    site.authority = withPolicy(site.authority, sign(POLICY, id, at(1.5 * HOUR), body, [operator, successor]).bytes)
    const b = await site.add('b', 'web')
    expect(await resolved(b, entry)).toBe('first-value')
    const submitted = thrown(() => openNewEntry(site.authority, entry.statement.bytes, entry.payload, at(HOUR)))
    expect(submitted).toEqual(refusal('unauthorized'))
    const { statement, payload } = site.entry('later')
    await expect(request(b, a, 'secret-store', [statement.bytes, payload])).rejects.toEqual(refusal('unauthorized'))
  })
})

describe('secret sync between hosts', () => {
  test('a host that joins later syncs every secret, even if the list spans several pages', async () => {
    const values = Array.from({ length: 70 }, (_, n) => `value-${n}-`.padEnd(n < 20 ? LIMITS.secretValue : 0, 'x'))
    for (const [n, value] of values.entries()) await published(value, { name: `S${n}` })
    const b = await site.add('b', 'web')
    await eventually('b to hold all', () => b.notes.length === values.length)
    const outsider = await site.add('outsider', 'db')
    expect((await outsider.secrets.catalog('web', null, never)).newest.size).toBe(values.length)
  })

  test('the only host with a secret replicates it when it comes back online', async () => {
    await published('first-value')
    await site.stop(a)
    const b = await site.add('b', 'web')
    await site.start(a)
    await eventually('b to hold it', () => holds(b, 'first-value'))
  })

  test('a host that was offline does not resurrect a deleted secret, even if its name is reused', async () => {
    const b = await site.add('b', 'web')
    const first = await published('first-value')
    await site.stop(b)
    await published(null)
    expect(await holds(a, 'first-value')).toBe(false)
    await published('second-value', { keep: [first.statement.id] })
    await site.start(b)
    await eventually('b to catch up', async () => (await holds(b, 'second-value')) && !(await holds(b, 'first-value')))
    await expect(a.secrets.publish(first, never)).rejects.toThrow(/was removed with a later timestamp/)
    for (const host of [a, b]) await expect(resolved(host, first)).rejects.toEqual(refusal('not-found', /was removed/))
    expect(a.secrets.redact('was first-value')).toBe('was [redacted]')
  })

  test('syncs secrets from a neighbour that connects before it appears in the member list', async () => {
    const b = await site.add('b', 'web')
    await site.stop(b)
    await published('first-value')
    const record = site.members.get(a.id)
    site.members.delete(a.id)
    await site.start(b)
    // Mark `b` as failed to stop `a` from starting a sync, because this test needs `b` to start the sync.
    site.members.set(b.id, { ...site.members.get(b.id), status: 'failed' })
    // Detect the start of a sync round by spying on `b.group`, which every round reads first.
    const get = vi.fn(() => 'web')
    Object.defineProperty(b, 'group', { get })
    b.secrets.linkUp(a.id)
    await eventually('a round without the record', () => get.mock.calls.length > 0)
    site.members.set(a.id, record)
    await eventually('the value to arrive', () => holds(b, 'first-value'), { seconds: 10 })
  })

  test('deletes a secret from an allowlisted host that has since moved to another group', async () => {
    const named = await site.add('named', undefined)
    const entry = await published('first-value', { hosts: [named.id] })
    await site.stop(named)
    named.group = 'db'
    await site.start(named)
    await expect(resolved(named, entry)).rejects.toEqual(refusal('refused', /of group web/))
    await published(null)
    named.secrets.linkUp(a.id)
    await eventually('the value to be deleted', async () => !(await holds(named, 'first-value')))
  })
})

describe('secret resolution', () => {
  test('loads a secret from disk before networking has started', async () => {
    const entry = await published('first-value')
    await site.stop(a)
    a.group = 'default'
    await site.open(a)
    expect(await resolved(a, entry)).toBe('first-value')
    expect(a.secrets.redact('is first-value')).toBe('is [redacted]')
    await expect(resolved(a, site.entry('other'))).rejects.toEqual(refusal('unavailable', /rejoined/))
  })

  test('refetches a corrupt secret file from another host', async () => {
    const b = await site.add('b', 'web')
    const entry = await published('first-value')
    await site.stop(b)
    await writeFile((await filesOf(b))[0]!, 'damaged')
    await site.start(b)
    expect(await resolved(b, entry)).toBe('first-value')
  })

  test('the error for a missing secret version advises a redeploy if the secret has a newer value', async () => {
    const lost = site.entry('lost-value')
    await expect(resolved(a, lost)).rejects.toEqual(refusal('not-found', /secret set TOKEN --group web"/))
    await published('second-value')
    await expect(resolved(a, lost)).rejects.toEqual(
      refusal('not-found', /\); deploy the app again to use the secret's current value$/),
    )
    await published(null)
    await expect(resolved(a, lost)).rejects.toEqual(refusal('not-found', /was removed; run .* --group web"/))
    await published('third-value')
    await expect(resolved(a, lost)).rejects.toEqual(refusal('not-found', /was removed; deploy the app again/))
  })

  test('names the unreachable host when the only copy of a secret cannot be fetched', async () => {
    const entry = await published('first-value')
    await site.stop(a)
    const b = await site.add('b', 'web')
    await expect(resolved(b, entry)).rejects.toEqual(
      refusal('unavailable', /a cannot be reached.*secret set TOKEN --group web/),
    )
  })

  test("refuses to resolve a secret version under another secret's name", async () => {
    const { statement } = await published('first-value')
    await expect(a.secrets.resolve({ OTHER: statement.id }, never)).rejects.toEqual(refusal('refused'))
  })
})

test('deletes old secret versions unless the new version retains them or an installed release uses them', async () => {
  const keep: Digest[] = []
  for (const value of ['in-slot', 'in-ledger', 'unused']) {
    const { statement } = await published(value, { keep: [...keep] })
    keep.push(statement.id)
  }
  await mkdir(join(a.dir, 'layers/shop'), { recursive: true })
  const pins = { image: { workload: { run: {}, secrets: { TOKEN: keep[0] } } } }
  await writeFile(join(a.dir, 'layers/shop/settings.json'), JSON.stringify(pins))
  await published('current', { keep: [keep[1]!] })
  const held = await Promise.all(['in-slot', 'in-ledger', 'unused', 'current'].map(value => holds(a, value)))
  expect(held).toEqual([true, true, false, true])
})
