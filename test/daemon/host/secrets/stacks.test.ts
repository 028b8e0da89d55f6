import { afterEach, beforeEach, expect, test } from 'vitest'
import { openNewEntry, type SecretEntry } from '../../../../daemon/host/secrets/index.ts'
import {
  generateKeyPair,
  guessAt,
  type KeyPair,
  LIMITS,
  POLICY,
  type Policy,
  SECRET_COMPARISON,
  type Secret,
  sign,
  storedSecretName,
  withPolicy,
} from '../../../../protocol/index.ts'
import { at, HOUR, NOW } from '../../../protocol/fleet.ts'
import { type Host, never, Site } from './support.ts'

const [deployer, second] = [generateKeyPair(), generateKeyPair()]
const OF_SHOP = { name: storedSecretName('TOKEN', 'shop') }

let site: Site
let a: Host
beforeEach(async () => {
  site = new Site()
  a = await site.add('a', 'web')
  const grant = { key: deployer.publicKey, stack: 'shop', groups: ['web'], secrets: [], except: [], hosts: [a.id] }
  changePolicy({ stackDeployers: [grant] })
})
afterEach(() => site.close())

function changePolicy(changes: Partial<Policy>): void {
  const { policy, chain, fleet } = site.authority
  const next = { ...policy, ...changes, version: policy.version + 1, previous: chain.at(-1)!.id }
  site.authority = withPolicy(site.authority, sign(POLICY, fleet, NOW, next, [site.fleet.operator, second]).bytes)
}

async function published(...args: Parameters<Site['entry']>): Promise<SecretEntry> {
  const entry = site.entry(...args)
  await a.secrets.publish(entry, never)
  return entry
}

async function isSame(through: Host, { statement: { id: version } }: SecretEntry, value: string, key: KeyPair) {
  const question = { group: 'web', guesses: [{ version, guess: guessAt(version, value) }] }
  const { bytes } = sign(SECRET_COMPARISON, site.fleet.id, NOW, question, [key])
  return (await through.secrets.compare('web', bytes, never))[0]?.isSame
}

test("a stack's deployer sets only that stack's secrets, for the hosts of its grant, and removes none", async () => {
  const submit = (value: string | null, rest: Partial<Secret>) => () => {
    const { statement, payload } = site.entry(value, rest, deployer)
    openNewEntry(site.authority, statement.bytes, payload, at(100 * HOUR))
  }
  submit('value', { ...OF_SHOP, hosts: [a.id] })()
  const stranger = await site.add('b', undefined)
  for (const refused of [
    submit('value', {}),
    submit('value', { name: storedSecretName('TOKEN', 'shop-eu') }),
    submit('value', { ...OF_SHOP, group: 'db' }),
    submit('value', { ...OF_SHOP, hosts: [stranger.id] }),
    submit(null, OF_SHOP),
  ])
    expect(refused).toThrow('not signed by an operator')
})

test("a stack's deployer cannot fill the store", async () => {
  const large = (index: number, by: KeyPair) =>
    published('x'.repeat(LIMITS.secretValue), { name: storedSecretName(`S${index}`, 'shop') }, by)
  const fitting = LIMITS.stackSecretBytes / LIMITS.secretValue - 1
  for (let index = 0; index < fitting; index++) await large(index, deployer)
  await expect(large(fitting, deployer)).rejects.toThrow('stack shop has too many secrets')
  await large(fitting, site.fleet.operator)
})

test('compares a secret only for a key that could read it, also through a host of another group', async () => {
  const [ofShop, ofGroup] = [await published('value', OF_SHOP), await published('value')]
  for (const through of [a, await site.add('outsider', 'db')]) {
    expect(await isSame(through, ofShop, 'value', deployer)).toBe(true)
    expect(await isSame(through, ofShop, 'other', deployer)).toBe(false)
    expect(await isSame(through, ofGroup, 'value', site.fleet.operator)).toBe(true)
    expect(await isSame(through, ofGroup, 'value', deployer)).toBeUndefined()
    expect(await isSame(through, ofShop, 'value', a.key)).toBeUndefined()
  }
})

test('where two operators must sign, one compares only the values that it set', async () => {
  const entry = await published('value')
  changePolicy({ operators: [site.fleet.operator.publicKey, second.publicKey], threshold: 2 })
  expect(await isSame(a, entry, 'value', site.fleet.operator)).toBe(true)
  expect(await isSame(a, entry, 'value', second)).toBeUndefined()
})

test("redacts a stack's secret once it is concealed, also in later versions and after a restart", async () => {
  await published('production', { name: storedSecretName('MODE', 'shop') })
  await published('first-value', OF_SHOP)
  await a.secrets.conceal([OF_SHOP.name])
  await published('second-value', OF_SHOP)
  expect(a.secrets.redact('production first-value second-value')).toBe('production [redacted] [redacted]')
  await site.stop(a)
  await site.start(a)
  expect(a.secrets.redact('production second-value')).toBe('production [redacted]')
})
