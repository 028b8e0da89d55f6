import { expect, test } from 'vitest'
import { assertMayOffer, serviceClashes } from '../../../../daemon/rollout/apps/service-owners.ts'
import { delegateOf } from '../../../../daemon/rollout/apps/user-choice.ts'
import { generateKeyPair, type Release, settings } from '../../../../protocol/index.ts'

const BLOG = { layer: 'blog', group: 'web' }
const grant = { key: generateKeyPair().publicKey, apps: ['blog', 'worker'], groups: ['web'], secrets: [] }
const releaseOf = (layer: string, services: object) => ({ layer, run: { services } }) as unknown as Release

/** A member that offers `db`. Each of its apps has a release that `declares` the service, `lacks` it, or is `lost`. */
const host = (apps: Record<string, 'declares' | 'lacks' | 'lost'>, more: object = {}) => ({
  name: 'n1',
  group: 'web',
  status: 'alive',
  services: [{ name: 'db' }],
  layers: Object.entries(apps).map(([layer, digest]) => ({ layer, digest })),
  ...more,
})

/** Checks a release of blog that declares `db`, and that a deployer signed. */
async function declareBeside(...members: object[]): Promise<void> {
  const manifest = async (digest: string) =>
    digest === 'lost' ? undefined : { release: releaseOf('any', digest === 'declares' ? { db: {} } : {}) }
  const lookup = { members: () => members, ledger: () => undefined, manifest } as never
  const clashes = await serviceClashes(releaseOf('blog', { db: {} }), 'web', lookup, new AbortController().signal)
  assertMayOffer(clashes, delegateOf([grant], BLOG), BLOG)
}

const POSTGRES = host({ postgres: 'declares' })

test.each([
  ['another app offers', [POSTGRES], 'app postgres on n1'],
  ['an app in another group offers', [host({ postgres: 'declares' }, { group: 'data' })], 'app postgres on n1'],
  ['an app on a failed host offers', [host({ postgres: 'lost' }, { status: 'failed' })], 'app postgres on n1'],
  ["another app offers on the app's own host", [host({ blog: 'lacks', postgres: 'declares' })], 'app postgres on n1'],
  ["a host's configuration defines", [host({ blog: 'lacks' })], 'host n1'],
  ['one of two unknown releases offers', [host({ blog: 'lost', postgres: 'lost' })], 'host n1'],
  [
    'the app has only in another group',
    [POSTGRES, host({ blog: 'declares' }, { group: 'test' })],
    'app postgres on n1',
  ],
])('a deployer may not add a service that %s', async (_title, members, owner) => {
  await expect(declareBeside(...members)).rejects.toMatchObject({
    code: 'unauthorized',
    message: expect.stringContaining(`belongs to ${owner}`),
  })
})

test.each([
  ['nothing offers', [host({ postgres: 'lacks' }, { services: [] })]],
  ['its app offers already, beside another app', [POSTGRES, host({ blog: 'declares' })]],
  ['its app offered on a host that has failed', [host({ blog: 'lost', cron: 'lacks' }, { status: 'failed' })]],
  ['its app offers in another group', [host({ blog: 'declares' }, { group: 'staging' })]],
  ['another app of the same key offers', [host({ worker: 'declares' })]],
  ['only a host that has left offered', [host({ postgres: 'declares' }, { status: 'left' })]],
])('a deployer may declare a service that %s', async (_title, members) => {
  await expect(declareBeside(...members)).resolves.toBeUndefined()
})

test.each(['DB', 'db.', '_db._tcp', 'db.service'])('%s, which DNS could take for db, is no service name', name => {
  expect(settings.runSchema.safeParse({ services: { [name]: { port: 1 } } }).success).toBe(false)
})
