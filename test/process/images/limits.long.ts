import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { chunkRate, type Rate } from './chunk-rate.ts'
import { createSite, fetchImage, heldOf, noise, type Site, toHold, verify } from './support.ts'

// Rates are measured at the network interface of the limited host.

const KIB = 1024

describe.skipIf(lacks(...NAMESPACES))('image transfer bandwidth limits', () => {
  let site: Site
  beforeAll(async () => {
    site = await createSite(3, index => ({ zone: index === 2 ? 'ship' : 'shore' }))
  }, 400_000)
  afterAll(() => site?.close())
  afterEach(async () => {
    for (const at of [0, 1])
      await configure(at, { uploadLimit: undefined, downloadLimit: undefined, zoneUploadLimit: {} })
  })

  /** Edits a running daemon's configuration file and sends SIGHUP. */
  async function configure(at: number, change: Record<string, unknown>): Promise<void> {
    const daemon = site.daemons[at]!
    const file = join(site.box.dir, `${daemon.name}.yaml`)
    const before = daemon.log().split('configuration reloaded').length
    writeFileSync(file, stringify({ ...parse(readFileSync(file, 'utf8')), ...change }))
    daemon.kill('SIGHUP')
    await eventually('the reload', () => daemon.log().split('configuration reloaded').length > before)
  }
  const expectWithin = (rate: Rate, limit: number): void => {
    const [most, mean] = [rate.most / limit, rate.mean / limit]
    console.log(
      `limit ${limit} bytes a second: ${most.toFixed(3)} of it in the fastest, ${mean.toFixed(3)} in the mean`,
    )
    expect(mean).toBeGreaterThan(0.5) // the limit was the bottleneck
    // A limiter that ignored headers would exceed the limit by 2 to 7%.
    expect(mean).toBeLessThanOrEqual(1)
    expect(most).toBeLessThanOrEqual(1.1)
  }
  const isFetched = async (at: number, image: string): Promise<void> => {
    const { code, stderr } = await fetchImage(site.daemons[at]!, image)
    expect(code, stderr).toBe(0)
  }

  test('enforces --upload-limit across all receivers', async () => {
    await configure(0, { uploadLimit: '400KiB' })
    const image = await site.build(0, 'up', noise(3))
    const fetches = () => Promise.all([isFetched(1, image), isFetched(2, image)])
    expectWithin(await chunkRate(site.hosts[0]!, 'out', fetches), 400 * KIB)
  }, 600_000)

  test('enforces --download-limit, and applies a reloaded limit immediately', async () => {
    const image = await site.build(0, 'down', noise(4))
    await configure(1, { downloadLimit: '100KiB' })
    let fetched: Promise<void>
    const slow = await chunkRate(site.hosts[1]!, 'in', () => {
      fetched = isFetched(1, image)
      return toHold(site.daemons[1]!, image, 0.2)
    })
    expectWithin(slow, 100 * KIB)
    await configure(1, { downloadLimit: '500KiB' })
    expectWithin(await chunkRate(site.hosts[1]!, 'in', () => fetched), 500 * KIB)
    expect(await verify(site.daemons[1]!, image)).toBe(0)
  }, 600_000)

  test('enforces --download-limit when the sender pauses and then catches up', async () => {
    const image = await site.build(0, 'paused', noise(6))
    const [sender, receiver] = [site.daemons[0]!, site.daemons[1]!]
    await configure(1, { downloadLimit: '400KiB' })
    const rate = await chunkRate(site.hosts[1]!, 'in', async () => {
      const fetched = isFetched(1, image)
      for (const [share, pauseMs] of [
        [0.2, 300],
        [0.5, 1_500],
      ] as const) {
        await toHold(receiver, image, share)
        sender.kill('SIGSTOP')
        await sleep(pauseMs)
        sender.kill('SIGCONT')
      }
      await fetched
    })
    expectWithin(rate, 400 * KIB)
  }, 600_000)

  test('enforces a per-zone upload limit without slowing other zones', async () => {
    await configure(0, { zoneUploadLimit: { ship: '400KiB' } })
    await configure(1, { zoneUploadLimit: { ship: '40kB' } })
    const image = await site.build(0, 'zone', noise(6))
    const rate = await chunkRate(site.hosts[2]!, 'in', async () => {
      const far = isFetched(2, image)
      await isFetched(1, image)
      const { held, chunks } = (await heldOf(site.daemons[2]!, image)) ?? { held: 0, chunks: 1 }
      expect(held).toBeLessThan(chunks)
      await far
    })
    // Expect the sum of both senders' limits: the sender that is ten times slower must not hold up the faster one.
    expectWithin(rate, 400 * KIB + 40_000)
  }, 600_000)

  test('stops cross-zone transfers while --zone-budget is used up', async () => {
    const image = await site.build(0, 'budget', noise(2))
    const budget = 1024 * KIB
    await configure(2, { zoneBudget: `${budget}/24h` })
    const fetched = fetchImage(site.daemons[2]!, image)
    let stood = -1
    const stopped = async (): Promise<number> =>
      eventually(
        'it to get no further',
        async () => {
          const before = stood
          stood = (await heldOf(site.daemons[2]!, image))?.held ?? 0
          return stood > 0 && stood === before && stood
        },
        { seconds: 90, everyMs: 3_000 },
      )
    const held = await stopped()
    const { chunks } = (await heldOf(site.daemons[2]!, image))!
    expect(held).toBeLessThan(chunks * 0.6)
    await site.kill(2)
    await fetched
    await site.revive(2)
    const again = fetchImage(site.daemons[2]!, image)
    expect(await stopped()).toBeLessThanOrEqual(held + 2)
    await configure(2, { zoneBudget: '1GiB/24h' })
    expect((await again).code).toBe(0)
    expect(await verify(site.daemons[2]!, image)).toBe(0)
  }, 600_000)
})
