import { describe, expect, test } from 'vitest'
import { assertMayClaimDomains, domainViews } from '../../../../daemon/rollout/ingress/index.ts'
import { activeRoutes, readSites } from '../../../../daemon/rollout/ingress/sites.ts'

const SIGNAL = new AbortController().signal
const INGRESS = { ingress: {} }
const serving = (service: string, ...domains: unknown[]) => ({ services: { [service]: { port: 80 } }, domains })
const releaseOf = (layer: string, run: object) => ({ layer, run, secrets: {} })

/** A group whose apps run these settings. A second item is a release that is being rolled out. */
function groupWith(apps: Record<string, [object | 'unknown', object?]>) {
  const manifests = new Map()
  const imageOf = (layer: string, run: object | 'unknown') => {
    const image = `image${manifests.size}`
    manifests.set(image, run === 'unknown' ? undefined : { release: releaseOf(layer, run) })
    return { image }
  }
  const entries = Object.entries(apps).map(([layer, [target, incoming]]) => ({
    layer,
    generation: 1,
    target: imageOf(layer, target),
    phase: incoming ? 'rolling' : 'completed',
    terms: incoming && imageOf(layer, incoming),
  }))
  return { value: { format: 3, apps: entries } as never, manifest: async (image: string) => manifests.get(image) }
}

describe('a claim to a domain', () => {
  const SHOP = { ingress: [INGRESS], shop: [serving('shop', 'shop.test')] }
  const deployer = (...apps: string[]) => ({ deploys: (app: string) => apps.includes(app) })
  const claim = (apps: object, run: object, key?: object) =>
    assertMayClaimDomains(releaseOf('blog', run) as never, key, groupWith(apps), SIGNAL)

  test.each<[string, object, object, object?]>([
    ['an operator adds a path to the domain of another app', SHOP, serving('blog', 'shop.test/blog')],
    ['a deployer adds a new domain', SHOP, serving('blog', 'blog.test'), deployer('blog')],
    ['a deployer has both apps', SHOP, serving('blog', 'shop.test/blog'), deployer('blog', 'shop')],
    [
      'a deployer keeps the path that an operator gave it',
      { ...SHOP, blog: [serving('blog', 'shop.test/blog')], wiki: ['unknown'] },
      serving('blog', 'shop.test/blog'),
      deployer('blog'),
    ],
  ])('is allowed if %s', async (_, apps, run, key) => {
    await expect(claim(apps, run, key)).resolves.toBeUndefined()
  })

  test.each<[string, object, object, object | undefined, string]>([
    ['another app has the URL', SHOP, serving('blog', 'SHOP.test/'), undefined, 'belongs to app shop'],
    [
      'another app is getting the URL',
      { shop: [{}, serving('shop', 'shop.test')] },
      serving('blog', 'shop.test'),
      undefined,
      'belongs to app shop',
    ],
    [
      'a path would change the certificate of another app',
      SHOP,
      serving('blog', { name: 'shop.test/blog', certificate: 'TLS' }),
      undefined,
      'the same "certificate" as app shop',
    ],
    [
      'a deployer chooses a secret as the certificate',
      { ...SHOP, blog: [serving('blog', 'blog.test')] },
      serving('blog', { name: 'blog.test', certificate: 'TLS' }),
      deployer('blog'),
      'the certificate in secret TLS',
    ],
    ['the group has another ingress', SHOP, INGRESS, undefined, 'already has an ingress'],
    ['a deployer adds a path to a foreign domain', SHOP, serving('blog', 'shop.test/login'), deployer('blog'), 'uses'],
    ['a deployer needs an ingress', {}, serving('blog', 'blog.test'), deployer('blog'), 'may not add one'],
    [
      "a deployer's domain cannot be checked",
      { ...SHOP, wiki: ['unknown'] },
      serving('blog', 'blog.test'),
      deployer('blog'),
      'cannot check',
    ],
  ])('is refused if %s', async (_, apps, run, key, message) => {
    await expect(claim(apps, run, key)).rejects.toThrow(message)
  })
})

describe('routes', () => {
  async function routesOf(apps: object) {
    const { value, manifest } = groupWith(apps)
    const { routes } = await readSites(value, manifest, SIGNAL)
    return activeRoutes(routes).map(({ name, service }) => `${name} ${service}`)
  }

  test('lead to both services while a rollout renames one', async () => {
    const apps = { shop: [serving('old', 'shop.test'), serving('new', 'shop.test')] }
    expect(await routesOf(apps)).toEqual(['shop.test old._or.new'])
  })

  test('stay with their app while a rollout of another app claims them', async () => {
    const apps = { blog: [{}, serving('blog', 'shop.test')], shop: [serving('shop', 'shop.test')] }
    expect(await routesOf(apps)).toEqual(['shop.test shop'])
  })

  test('ignore a release whose names would leave the directory', async () => {
    const apps = { a: [serving('../../x', 'a.test')], b: [serving('b', '../b')], c: [serving('c', 'c.test/../..')] }
    expect(await routesOf(apps)).toEqual([])
  })
})

describe("a domain's status", () => {
  const [READY, PENDING] = [1000, null].map(expires => ({ expires, problem: null }))
  const APPS = { ingress: [{ ingress: { httpsPort: 8443 } }], shop: [serving('shop', 'shop.test/cart')] }

  async function statusOf(states: Record<string, object | undefined>, apps: object = APPS) {
    const layers = [{ layer: 'ingress', health: 'passing' }]
    const members = Object.keys(states).map(name => ({ id: name, name, status: 'alive', layers }))
    const ingress = { states: async (host: string) => (states[host] ? [states[host]] : Promise.reject(new Error())) }
    const sources = { ...groupWith(apps), members, ingress }
    return (await domainViews(sources as never, SIGNAL)('shop')).domains![0]
  }

  test('is ready if every host of the ingress has a certificate', async () => {
    const url = 'https://shop.test:8443/cart'
    expect(await statusOf({ a: READY, b: READY })).toEqual({ url, state: 'ready', expires: 1000, problem: null })
  })

  test.each<[object, string, string, object?]>([
    [{ a: READY, b: PENDING }, 'pending', 'on b, it is waiting'],
    [{ a: READY, b: { ...READY, problem: 'the disk is full' } }, 'failing', 'on b, the disk is full'],
    [{ a: undefined }, 'failing', 'no host of the ingress answers'],
    [{}, 'failing', 'the ingress is healthy on no host'],
    [{}, 'failing', 'the group has no ingress', { shop: APPS.shop }],
    [{ a: READY }, 'failing', 'app blog has this URL too', { ...APPS, blog: APPS.shop }],
  ])('with the answers %j is %s: %s', async (states, state, problem, apps) => {
    expect(await statusOf(states, apps)).toMatchObject({ state, problem: expect.stringContaining(problem) })
  })
})
