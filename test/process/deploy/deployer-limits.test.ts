import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type ApiClient, createClient, type Prover } from '../../../cli/connection/client.ts'
import { ROUTES } from '../../../protocol/api/routes.ts'
import {
  type Digest,
  ENDORSEMENT,
  encodeManifest,
  type FleetId,
  generateKeyPair,
  idOf,
  LIMITS,
  type Manifest,
  millis,
  NO_GATES,
  nodeIdOf,
  ORDER,
  type Order,
  PLAN,
  type Plan,
  POLICY,
  proveKey,
  REVOCATION,
  type Release,
  type StatementKind,
  sha256,
  sign,
  toDocument,
} from '../../../protocol/index.ts'
import { refusal } from '../../protocol/fleet.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { type DeployerFleet, deployerFleet, writeApp } from './deployer-fleet.ts'

// Tests the limits on a deployer key. Requests go directly to the daemon, bypassing fleetctl's own checks.

const OUTPUT = 'output of billing'
const ignore = (): void => undefined
const web = { group: 'web' }

let box: Sandbox
let fleet: DeployerFleet
let daemon: Daemon
let fleetId: FleetId
/**
 * `remote` connects over TLS and authenticates with the deployer key. `local` uses the Unix socket, where the daemon
 * checks only the signatures on statements and not the caller's identity.
 */
let remote: ApiClient
let local: ApiClient
let shop: Digest
let billing: Digest

const clientOf = (address: string, prover?: Prover): ApiClient =>
  createClient({
    endpoint: { address, fingerprint: fleet.fingerprint },
    prover: async () => prover,
    timeout: 30_000,
    signal: new AbortController().signal,
  })
const signed = <T>(kind: StatementKind<T>, body: T) => ({
  body: { statement: toDocument(sign(kind, fleetId, millis(Date.now()), body, [fleet.key]).bytes) },
})
const targetOf = async (app: string): Promise<Digest> =>
  (await local.call('GET /v1/apps', { query: { app } })).apps[0]!.target!.digest

beforeAll(async () => {
  box = await sandbox()
  fleet = await deployerFleet(box, ['web'])
  daemon = fleet.daemons[0]!
  remote = clientOf(fleet.address, socket => proveKey(fleet.key, socket))
  local = clientOf(`unix:${daemon.socket}`)
  fleetId = (await local.call('GET /v1/policy')).fleet as string as FleetId
  const deploy = async (name: string, message: string, last?: string): Promise<number> =>
    (await daemon.ctl('deploy', writeApp(join(box.dir, name), name, message, last))).code
  expect([await deploy('shop', 'hello'), await deploy('billing', 'hello')]).toEqual([0, 0])
  expect(await deploy('billing', OUTPUT, 'exit 1')).not.toBe(0)
  shop = await targetOf('shop')
  billing = await targetOf('billing')
})
afterAll(() => box?.close())

async function planOf(change: Partial<Plan>): Promise<Plan> {
  const draft = await local.call('GET /v1/rollouts/:group/draft', {
    params: web,
    query: { layer: 'shop', image: change.image ?? shop },
  })
  return {
    ...NO_GATES,
    group: 'web',
    layer: 'shop',
    generation: draft.generation,
    previous: draft.previous,
    image: draft.image.digest,
    version: draft.image.version,
    roster: draft.roster.map(({ node }) => node),
    strategy: 'rolling',
    canary: 0,
    maxUnavailable: 1,
    maxFailed: 1,
    minHealthy: 300,
    deadline: 8_000,
    notAfter: millis(Date.now() + 86_400_000),
    force: false,
    reason: '',
    ...change,
  }
}

/** Uploads an unsigned, modified copy of the release `source`, and returns its digest. */
async function upload(
  client: ApiClient,
  change: Partial<Manifest>,
  release: Partial<Release> = {},
  source = shop,
): Promise<Digest> {
  const original = await local.call('GET /v1/manifests/:digest', { params: { digest: source } })
  const manifest = encodeManifest({ ...original, release: { ...original.release!, ...release }, ...change })
  return (await client.stream('POST /v1/uploads/reuse', { body: { source, manifest: toDocument(manifest) } }, ignore))
    .digest
}
const endorse = (client: ApiClient, image: Digest): Promise<unknown> =>
  client.call('POST /v1/images/:ref/endorsement', { params: { ref: image }, ...signed(ENDORSEMENT, { image }) })

describe('a deployer key over TLS', () => {
  test('denies a deployer key access to every API route that is not needed for deploying', async () => {
    const needed =
      /^GET \/v1\/(info|version|members|policy|apps|usage|images(\/:ref)?|(rollouts|logs|jobs|manifests|secrets|stacks|data).*)$|uploads|^POST \/v1\/((rollouts|secrets|stacks|data).*|orders|images\/:ref\/(endorsement|fetch|spare))$/
    const others = [...Object.keys(ROUTES).filter(name => !needed.test(name)), 'GET /metrics', 'GET /v1/future']
    expect(others).toContain('POST /v1/images/build')
    const params = new Proxy({}, { get: () => 'web' })
    for (const name of others)
      await expect(remote.call(name as 'GET /v1/rollouts/:group', { params } as never), name).rejects.toEqual(
        refusal('unauthorized', /may not call/),
      )
  })

  test("a deployer cannot read another app's settings, files, logs or status", async () => {
    const attempts = [
      () => remote.call('GET /v1/manifests/:digest', { params: { digest: billing } }),
      () => remote.call('GET /v1/images/:ref', { params: { ref: billing } }),
      () => remote.stream('GET /v1/uploads/source', { query: { image: billing } }, ignore),
      () => upload(remote, { name: 'shop' }, { layer: 'shop' }, billing),
      () => remote.stream('GET /v1/logs/:group/:app', { params: { ...web, app: 'billing' }, query: {} }, ignore),
      () => remote.stream('GET /v1/logs/:group/:app', { params: { group: 'db', app: 'shop' }, query: {} }, ignore),
      () => remote.call('GET /v1/jobs/:group/:app', { params: { ...web, app: 'billing' } }),
      () => remote.call('GET /v1/data/:group', { params: { group: 'db' }, query: {} }),
      () => remote.stream('POST /v1/data/:group/:app/verify', { params: { ...web, app: 'billing' } }, ignore),
      () => remote.call('GET /v1/apps', { query: { app: 'billing' } }),
      () => remote.call('GET /v1/usage', { query: { app: 'billing' } }),
      () => remote.call('GET /v1/usage', { query: { group: 'db' } }),
      () => remote.call('GET /v1/rollouts/:group', { params: { group: 'db' } }),
    ]
    for (const attempt of attempts)
      await expect(attempt(), String(attempt)).rejects.toEqual(refusal('unauthorized', /not authorized for/))
    expect((await remote.call('GET /v1/apps', { query: {} })).apps.map(({ app }) => app)).toEqual(['shop'])
    const { hosts } = await remote.call('GET /v1/usage', { query: {} })
    expect(hosts).toMatchObject([{ disks: [], apps: [{ app: 'shop' }] }])
    expect((await remote.call('GET /v1/images')).images.map(({ name }) => name)).toEqual(['shop'])
  })

  test("a deployer cannot see why another app's rollout failed", async () => {
    const seenBy = async (client: ApiClient): Promise<string> =>
      JSON.stringify(
        await Promise.all([
          client.call('GET /v1/rollouts'),
          client.call('GET /v1/rollouts/:group', { params: web }),
          client.call('GET /v1/rollouts/:group/hosts', { params: web }),
          client.call('GET /v1/rollouts/:group/history', { params: web }),
          client.call('GET /v1/rollouts/:group/explain/:node', { params: { ...web, node: 'n0' } }),
        ]),
      )
    const [all, scoped] = [await seenBy(local), await seenBy(remote)]
    for (const hidden of [OUTPUT, (await local.call('GET /v1/rollouts/:group', { params: web })).reason, 'billing: ']) {
      expect(all).toContain(hidden)
      expect(scoped).not.toContain(hidden)
    }
  })

  test("a deployer cannot upload under another app's name", async () => {
    await expect(upload(remote, { name: 'billing' })).rejects.toEqual(refusal('unauthorized'))
  })

  test("rejects a deployer's authentication proof replayed on another connection", async () => {
    const socket = connect({ host: '127.0.0.1', port: Number(new URL(fleet.address).port), rejectUnauthorized: false })
    await once(socket, 'secureConnect')
    const proof = proveKey(fleet.key, socket)
    socket.destroy()
    await expect(clientOf(fleet.address, () => proof).call('GET /v1/info')).rejects.toEqual(
      refusal('unauthenticated', /not valid/),
    )
  })
})

describe("a deployer's signature", () => {
  test('a deployer cannot change the policy or revoke a host', async () => {
    const { policy, chain } = await local.call('GET /v1/policy')
    const { id } = await local.call('GET /v1/info')
    const previous = idOf(Buffer.from(chain.at(-1)!, 'base64url'))
    const next = { ...policy, version: policy.version + 1, previous, operators: [fleet.key.publicKey] }
    await expect(local.call('POST /v1/policy', signed(POLICY, next))).rejects.toEqual(refusal('unauthorized'))
    await expect(local.call('POST /v1/revocations', signed(REVOCATION, { node: id, reason: 'test' }))).rejects.toEqual(
      refusal('unauthorized'),
    )
  })

  test.each<[string, () => Partial<Plan>, RegExp]>([
    ['another layer', () => ({ layer: 'billing' }), /may not deploy billing to group web/],
    ['another group', () => ({ group: 'db' }), /may not deploy shop to group db/],
    ["another app's image", () => ({ image: billing }), /may not run in layer shop/],
    [
      "another app's image as a barrier",
      () => ({ lineage: [{ image: billing, version: 'x', barrier: true }] }),
      /earlier image/,
    ],
    [
      "another app's image as an older barrier",
      () => ({ milestones: [{ image: billing, version: 'x', barrier: true, irreversible: false, followers: [] }] }),
      /earlier image/,
    ],
    ['a huge generation', () => ({ generation: Number.MAX_SAFE_INTEGER }), /skip generations/],
    ['a non-member in its roster', () => ({ roster: [nodeIdOf(generateKeyPair().publicKey)] }), /not a member/],
    ['a deadline of a year', () => ({ deadline: 365 * 86_400_000 }), /more than 1h/],
    ['local coordination', () => ({ coordination: 'local', strategy: 'at-once' }), /bypass/],
  ])("rejects a deployer's plan with %s", async (_, change, message) => {
    const plan = await planOf(change())
    await expect(local.call('POST /v1/rollouts', signed(PLAN, plan))).rejects.toThrow(message)
    expect((await local.call('GET /v1/rollouts/:group', { params: web })).generation).toBe(3)
  })

  test("a future-dated plan from a deployer does not advance the daemon's clock", async () => {
    const stale = await planOf({ generation: 1 })
    const submitAhead = (ms: number): Promise<unknown> => {
      const { bytes } = sign(PLAN, fleetId, millis(Date.now() + ms), stale, [fleet.key])
      return remote.call('POST /v1/rollouts', { body: { statement: toDocument(bytes) } })
    }
    await expect(submitAhead(0.6 * LIMITS.clockSkew)).rejects.toThrow(/not newer/)
    await expect(submitAhead(1.2 * LIMITS.clockSkew)).rejects.toThrow(/in the future/)
  })

  test.each(['undo', 'abort', 'write-off'] as const)(
    "rejects a deployer's %s command for another app's rollout",
    async verb => {
      const order: Order = { ...web, generation: 3, verb, node: (await local.call('GET /v1/info')).id, reason: '' }
      await expect(remote.call('POST /v1/orders', signed(ORDER, order))).rejects.toEqual(
        refusal('unauthorized', /may not/),
      )
    },
  )

  test("a deployer's plan cannot supersede another app's rollout", async () => {
    const abort = signed(ORDER, { ...web, generation: 3, verb: 'abort', reason: '' }).body.statement
    const { body } = signed(PLAN, await planOf({}))
    await expect(remote.call('POST /v1/rollouts', { body: { ...body, abort } })).rejects.toEqual(
      refusal('bad-input', /can only supersede a rollout of shop/),
    )
  })

  test('a deployer can neither sign nor roll out a release that uses a forbidden secret', async () => {
    const image = await upload(remote, { version: 'curious' }, { secrets: { ROOT_TOKEN: sha256(Buffer.from('v')) } })
    await expect(endorse(remote, image)).rejects.toEqual(refusal('unauthorized'))
    const plan = { ...(await planOf({})), image, version: 'shop:curious' }
    await expect(remote.call('POST /v1/rollouts', signed(PLAN, plan))).rejects.toThrow(/nobody has signed/)
  })

  test("a deployer cannot replace a publisher's image signature", async () => {
    await expect(endorse(local, billing)).rejects.toEqual(refusal('unauthorized'))
    await endorse(remote, shop)
    const { operators } = (await local.call('GET /v1/policy')).policy
    for (const ref of [shop, billing])
      expect((await local.call('GET /v1/images/:ref', { params: { ref } })).endorsers).toEqual(operators)
  })
})

test('a deployer can list and use only its own secrets', async () => {
  for (const name of ['SHOP_TOKEN', 'ROOT_TOKEN']) {
    writeFileSync(join(box.dir, name), `value of ${name}`)
    await daemon.json('secret', 'set', name, '--group', 'web', '--from-file', join(box.dir, name))
  }
  const secretsOf = async (client: ApiClient) => (await client.call('GET /v1/secrets/:group', { params: web })).secrets
  const [own, ...others] = await secretsOf(remote)
  expect([own?.name, others]).toEqual(['SHOP_TOKEN', []])
  const root = (await secretsOf(local)).find(({ name }) => name === 'ROOT_TOKEN')!

  const deploy = async (version: string, secret: Digest, more: { abort?: string } = {}): Promise<Digest> => {
    const image = await upload(remote, { version }, { secrets: { SHOP_TOKEN: secret } })
    await endorse(remote, image)
    const { body } = signed(PLAN, await planOf({ image }))
    await remote.call('POST /v1/rollouts', { body: { ...body, ...more } })
    return image
  }
  await deploy('renamed', root.version)
  await eventually('the host to refuse it', async () => {
    const { hosts } = await remote.call('GET /v1/rollouts/:group/hosts', { params: web })
    return hosts[0]?.problem?.includes('SHOP_TOKEN')
  })
  await remote.call('POST /v1/orders', signed(ORDER, { ...web, generation: 4, verb: 'pause', reason: '' }))
  const abort = signed(ORDER, { ...web, generation: 4, verb: 'abort', reason: '' }).body.statement
  const image = await deploy('granted', own!.version, { abort })
  await eventually('the rollout to complete', async () => (await targetOf('shop')) === image)
})

test("a deployer's release that enters another app's stack is refused before any host sees it", async () => {
  expect((await daemon.ctl('deploy', writeApp(join(box.dir, 'shop-db'), 'shop-db', 'hello'))).code).toBe(0)
  // The unknown key keeps a host from setting up the network, should the plan get through.
  const run = { command: 'true', network: 'private', unknown: true }
  const image = await upload(remote, { version: 'neighbour' }, { run })
  await endorse(remote, image)
  const refused = refusal('unauthorized', /may not add shop to the stack shop, .* app shop-db/)
  await expect(remote.call('POST /v1/rollouts', signed(PLAN, await planOf({ image })))).rejects.toEqual(refused)
  const { kind, release } = await remote.call('GET /v1/manifests/:digest', { params: { digest: image } })
  const question = { params: web, query: {}, body: { layer: 'shop', kind, release } }
  await expect(remote.stream('POST /v1/rollouts/:group/preflight', question, ignore)).rejects.toEqual(refused)
})

test('a deployer key removed from the policy loses access, but new hosts still get its last release', async () => {
  const image = await upload(remote, { version: 'last' })
  await endorse(remote, image)
  await remote.call('POST /v1/rollouts', signed(PLAN, await planOf({ image })))
  await eventually('the rollout to complete', async () => (await targetOf('shop')) === image)

  const watch = remote.updates('GET /v1/rollouts/:group/watch', { params: web })
  await watch.next()
  await daemon.json('policy', 'edit', '--remove-deployer', fleet.key.publicKey)
  await expect(remote.call('GET /v1/info')).rejects.toEqual(refusal('unauthenticated', /not a deployer/))
  await expect(local.call('POST /v1/rollouts', signed(PLAN, await planOf({})))).rejects.toEqual(refusal('unauthorized'))

  const { token } = await daemon.json<{ token: string }>('invite')
  await box.start({ name: 'late', group: 'web', join: [token] })
  await eventually(
    'the new host to run it',
    async () => {
      const { apps } = await local.call('GET /v1/apps', { query: { app: 'shop' } })
      return apps[0]!.hosts.some(({ name, digest }) => name === 'late' && digest === image)
    },
    { seconds: 60 },
  )

  expect((await daemon.ctl('restart', 'billing', '--detach')).code).toBe(0)
  const readOn = async (): Promise<void> => {
    while ((await watch.next()).done !== true);
  }
  await expect(readOn()).rejects.toEqual(refusal('unauthorized', /removed from the policy/))
})
