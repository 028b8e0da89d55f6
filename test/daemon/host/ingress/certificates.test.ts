import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Certificates } from '../../../../daemon/host/ingress/certificates.ts'
import { merge } from '../../../../daemon/host/ingress/entries.ts'
import { seededRandom } from '../../../../protocol/index.ts'

const [MINUTE, HOUR] = [60_000, 3_600_000]
const NAME = { name: 'shop.example.com', issuer: 'acme' }
const SEEDS = Array.from({ length: 15 }, (_, at) => at + 1)

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

const sleep = (ms: number) => new Promise(resolve => setTimeout(resolve, ms))

/** Hosts with slow links, and an authority whose certificates last half an hour. */
class Group {
  readonly hosts = new Map<string, Certificates>()
  readonly orders: { host: string; at: number }[] = []
  readonly random
  generation = 1
  /** What the authority answers instead of a certificate. */
  refusal: object | undefined
  isCut = (_from: string, _to: string) => false
  /** Changes a witness's reply. */
  tamper = (reply: object) => reply

  constructor(seed: number, size: number) {
    this.random = seededRandom(seed)
    for (let count = 0; count < size; count++) this.add()
  }

  add(stored: object[] = []): void {
    const self = this.random.int(1e9).toString(36)
    const certificates = new Certificates({
      self,
      stored,
      hosts: () => [...this.hosts.keys()].filter(host => !this.isCut(self, host)),
      knowsGroup: () => true,
      ask: async (host, request) => {
        await sleep(this.random.int(300))
        if (!this.hosts.has(self) || !this.hosts.has(host) || this.isCut(self, host)) throw new Error('unreachable')
        return this.tamper(await this.hosts.get(host)!.answer(self, request))
      },
      issue: async () => {
        if (this.hosts.has(self)) this.orders.push({ host: self, at: Date.now() })
        await sleep(2_000 + this.random.int(20_000))
        const certificate = { pem: self, notBefore: Date.now(), notAfter: Date.now() + 30 * MINUTE }
        return this.refusal ?? { type: 'issued', certificate }
      },
      save: async () => {},
      now: Date.now,
      random: this.random,
      log: { info() {}, warn() {} },
    } as never)
    this.hosts.set(self, certificates)
  }

  async run(ms: number, until = () => false): Promise<void> {
    for (const end = Date.now() + ms; Date.now() < end && !until(); await vi.advanceTimersByTimeAsync(1_000))
      for (const host of this.hosts.values())
        host.maintain([{ ...NAME, generation: this.generation, canOrder: true, order: null }])
  }

  /** The hosts whose certificates are in use, with undefined for a host that has none. */
  get served(): (string | undefined)[] {
    return [...new Set([...this.hosts.values()].map(host => host.entry(NAME).certificate?.pem))]
  }
}

async function replaceEveryHost(group: Group): Promise<void> {
  await group.run(MINUTE)
  for (const host of [...group.hosts.keys()]) {
    group.hosts.delete(host)
    group.add()
    await group.run(1_000 + group.random.int(5_000))
  }
  await group.run(MINUTE)
}

test.for(SEEDS)('a group makes one order, although each of its hosts is replaced (seed %i)', async seed => {
  const group = new Group(seed, 2 + (seed % 9))
  await replaceEveryHost(group)
  expect(group.orders).toHaveLength(1)
  expect(group.served).toEqual([group.orders[0]!.host])
})

test('witnesses that grant every lease cause several orders', async () => {
  const group = new Group(1, 8)
  group.tamper = reply => ({ ...reply, isGranted: true })
  await replaceEveryHost(group)
  expect(group.orders.length).toBeGreaterThan(1)
})

test.for(SEEDS)('one host renews the certificate when the host that ordered it is gone (seed %i)', async seed => {
  const group = new Group(seed, 6)
  await group.run(MINUTE)
  group.hosts.delete(group.orders[0]!.host)
  await group.run(22 * MINUTE)
  expect(group.orders.map(({ at }) => Math.floor(at / MINUTE))).toEqual([0, 20])
  expect(group.served).toEqual([group.orders[1]!.host])
})

test.for(SEEDS)('another host takes over from one that dies during its order (seed %i)', async seed => {
  const group = new Group(seed, 6)
  await group.run(MINUTE, () => group.orders.length > 0)
  group.hosts.delete(group.orders[0]!.host)
  await group.run(2 * MINUTE)
  expect(group.served).toEqual([group.orders[1]!.host])
  expect(group.orders).toHaveLength(2)
})

test('five new hosts get the certificate from an old one, even if they are the witnesses', async () => {
  for (const seed of SEEDS) {
    const group = new Group(seed, 1)
    await group.run(MINUTE)
    for (let count = 0; count < 12; count++) group.add()
    await group.run(2 * MINUTE)
    expect(group.served).toEqual([group.orders[0]!.host])
    expect(group.orders).toHaveLength(1)
  }
})

test('each half of a partition gets a certificate, and the halves renew together after they merge', async () => {
  const group = new Group(1, 6)
  const half = [...group.hosts.keys()].slice(3)
  group.isCut = (from, to) => half.includes(from) !== half.includes(to)
  await group.run(MINUTE)
  expect(group.served.toSorted()).toEqual(group.orders.map(({ host }) => host).toSorted())
  group.isCut = () => false
  await group.run(22 * MINUTE)
  expect([group.orders.length, group.served]).toEqual([3, [group.orders[2]!.host]])
})

test('a failing name stays within five orders an hour for the whole group, and a deploy retries it', async () => {
  const group = new Group(1, 6)
  group.refusal = { type: 'failed', reason: 'no such host' }
  await group.run(HOUR)
  expect(group.orders).toHaveLength(5)
  group.refusal = undefined
  group.generation++
  await group.run(MINUTE)
  expect(group.served).toEqual([group.orders[5]!.host])
})

test('a rate limit holds back every host, also after a deploy', async () => {
  const group = new Group(1, 6)
  group.refusal = { type: 'failed', reason: '429', retryAfterMs: 10 * MINUTE }
  await group.run(MINUTE)
  group.refusal = undefined
  group.generation++
  await group.run(9 * MINUTE)
  expect(group.orders).toHaveLength(1)
  await group.run(2 * MINUTE)
  expect(group.served).toEqual([group.orders[1]!.host])
})

test('entries merge to the same result in any order', () => {
  const random = seededRandom(1)
  const maybe = (value: object) => (random.int(3) === 0 ? null : value)
  const entry = () => ({
    ...NAME,
    certificate: maybe({ pem: random.pick(['a', 'b']), notBefore: 0, notAfter: 1 + random.int(2) }),
    failure: maybe({ reason: random.pick(['a', 'b']), at: random.int(2), replaces: random.int(3) }),
  })
  for (let round = 0; round < 500; round++) {
    const [a, b] = [entry(), entry()]
    expect(merge(a, b)).toEqual(merge(b, a))
    expect(merge(merge(a, b), b)).toEqual(merge(a, b))
  }
})
