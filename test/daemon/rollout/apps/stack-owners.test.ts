import { expect, test } from 'vitest'
import { assertLayerIsOfStack, assertMayJoinStack } from '../../../../daemon/rollout/apps/stack-owners.ts'
import { delegateOf } from '../../../../daemon/rollout/apps/user-choice.ts'
import { generateKeyPair } from '../../../../protocol/index.ts'

const REPORTS = { layer: 'billing-reports', group: 'web' }
const grant = { key: generateKeyPair().publicKey, apps: [REPORTS.layer, 'billing-mail'], groups: ['web'], secrets: [] }

/** Run settings, by the name that stands for their image. */
const RUN = {
  host: {},
  alone: { network: 'private' },
  billing: { network: 'private', stack: 'billing' },
  lost: undefined,
}
type Image = keyof typeof RUN

/** Checks a deployer's release of billing-reports. `targets` has each app's image; without it the ledger is unknown. */
function deploy(image: Image, targets: Record<string, Image | null> | undefined, current?: Image): Promise<void> {
  const apps = Object.entries(targets ?? {}).map(([layer, image]) => ({ layer, target: image && { image } }))
  const lookup = {
    ledger: () => targets && { format: 3, apps },
    manifest: async (image: Image) => RUN[image] && { release: { run: RUN[image] } },
  } as never
  const [next, installed] = [{ run: RUN[image] }, current && { run: RUN[current] }] as never[]
  return assertMayJoinStack(next!, installed, delegateOf([grant], REPORTS), REPORTS, lookup, AbortSignal.timeout(1_000))
}

test.each<[string, Image, Record<string, Image | null>, string]>([
  ['an app that is in it', 'billing', { 'billing-db': 'billing' }, 'billing-db'],
  ['a private app of that name', 'billing', { billing: 'alone' }, 'billing'],
  ["an app of that name on the host's network", 'billing', { billing: 'host' }, 'billing'],
  ['an app that is not in it yet', 'billing', { 'billing-db': 'host' }, 'billing-db'],
  ['an app whose first rollout has not completed', 'billing', { 'billing-db': null }, 'billing-db'],
  ['an app whose release cannot be found', 'billing', { 'billing-db': 'lost' }, 'billing-db'],
  ['an app named after its own', 'alone', { 'billing-reports-db': 'host' }, 'billing-reports-db'],
  ['an app, from another stack', 'billing', { billing: 'alone', 'billing-reports': 'alone' }, 'billing'],
])('a deployer may not enter a stack with %s', async (_title, image, targets, owner) => {
  await expect(deploy(image, targets)).rejects.toMatchObject({
    code: 'unauthorized',
    message: expect.stringContaining(`reach app ${owner};`),
  })
})

test.each<[string, Image, Record<string, Image> | undefined, Image?]>([
  ["keep the host's network", 'host', undefined],
  ['give its app a stack of its own', 'alone', { billing: 'alone', 'billing-db': 'billing' }],
  ["stay in the stack of its app's target", 'billing', { billing: 'alone', 'billing-reports': 'billing' }],
  ['stay in the stack that its app is in on this host', 'billing', undefined, 'billing'],
])('a deployer may %s', async (_title, image, targets, current) => {
  await expect(deploy(image, targets, current)).resolves.toBeUndefined()
})

test('a deployer may not start a shared stack, since an operator may add a database to it later', async () => {
  await expect(deploy('billing', { shop: 'alone' })).rejects.toThrow("reach the stack's future apps")
})

test('a deployer must wait until the ledger is known', async () => {
  await expect(deploy('billing', undefined)).rejects.toMatchObject({ code: 'unavailable' })
})

test("a stack's key may not take a layer that its host knows outside the stack", () => {
  const ofStack = { ...grant, stack: 'billing', except: [], hosts: [] }
  const take =
    (isConfigured: boolean, ...images: Exclude<Image, 'lost'>[]) =>
    () => {
      const releases = images.map(image => ({ run: RUN[image] }))
      assertLayerIsOfStack({ grants: [{ ...grant, apps: [], ofStack }] }, REPORTS.layer, { isConfigured, releases })
    }
  for (const allowed of [take(false), take(false, 'billing'), take(false, 'host', 'billing')]) allowed()
  for (const refused of [take(true), take(false, 'host'), take(false, 'alone')])
    expect(refused).toThrow('outside that stack')
})
