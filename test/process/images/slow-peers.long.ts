import { resolve } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { bundleDaemon } from '../../../build.mjs'
import { allSeeAlive } from '../../netns/support.ts'
import type { Daemon } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { createSite, fetchImage, heldOf, noise, receivedOf, type Site, toHold, verify } from './support.ts'

const MIB = 12
/** The slow link's rate in bytes per second, and the size in bytes of the image sent over it. */
const RATE = 10_000
const SMALL = 600_000

describe.skipIf(lacks(...NAMESPACES))('image transfer with slow peers', () => {
  let site: Site
  let mute: Daemon
  let slow: Daemon
  let fast: readonly Daemon[]
  beforeAll(async () => {
    const program = resolve(import.meta.dirname, '../../../dist/test/mute/fleetd.js')
    await bundleDaemon(program, { 'daemon/images/transfer/upload.ts': 'test/process/images/mute-upload.ts' })
    site = await createSite(6, index => (index === 1 ? { program } : {}))
    mute = site.daemons[1]!
    slow = site.daemons[2]!
    fast = site.daemons.slice(3)
  }, 400_000)
  afterAll(() => site?.close())

  test('a download completes even if one peer accepts requests but never responds', async () => {
    const image = await site.build(0, 'mute', noise(MIB))
    expect((await fetchImage(mute, image)).code).toBe(0)
    for (const daemon of fast) expect(await fetchImage(daemon, image)).toMatchObject({ code: 0 })
    // A fetch times out if only the unresponsive peer is reachable, and completes once another source is reachable.
    const alone = fast.map(({ name }) => Number(name.slice(1)))
    site.part([2], [0, ...alone])
    const waiting = fetchImage(slow, image)
    const { held, chunks } = await toHold(slow, image, 0)
    expect(held).toBeLessThan(chunks)
    await eventually('the mute peer to be given up', () => slow.log().includes('the peer has sent nothing for 10 s'), {
      seconds: 60,
    })
    site.heal()
    expect(await waiting).toMatchObject({ code: 0 })
    expect(await verify(slow, image)).toBe(0)
    expect(mute.log()).not.toContain('failed to read a chunk that a peer requested')
  }, 600_000)

  test('a 10 KB/s receiver does not block fast receivers, and completes with few duplicate bytes', async () => {
    // Restart the daemon, or it would keep the previous test's bandwidth estimate for five seconds.
    await site.kill(2)
    slow = await site.revive(2)
    await allSeeAlive(site.daemons)
    const before = slow.log().length
    site.hosts[2]!.rateBothWays('eth0', `${(8 * RATE) / 1_000}kbit`)
    const large = await site.build(0, 'large', noise(MIB))
    const small = await site.build(0, 'small', noise(1).subarray(0, SMALL))
    const start = performance.now()
    const slowly = fetchImage(slow, small)
    for (const { code, stderr } of await Promise.all(fast.map(daemon => fetchImage(daemon, large))))
      expect(code, stderr).toBe(0)
    const { held = 0, chunks = 1 } = (await heldOf(slow, small)) ?? {}
    expect(held).toBeLessThan(chunks)
    for (const daemon of fast) expect((await fetchImage(daemon, small)).code).toBe(0)
    const { code, stderr } = await slowly
    expect(code, stderr).toBe(0)
    const seconds = (performance.now() - start) / 1_000
    const received = await receivedOf(slow, small)
    console.log(`the slow one received ${received} bytes for ${SMALL} in ${seconds.toFixed(1)} s`)
    expect(received).toBeLessThanOrEqual(1.1 * SMALL)
    // Allow twice the ideal time, because the link also carries headers, and the probes and gossip of six daemons.
    expect(seconds).toBeLessThanOrEqual((2 * SMALL) / RATE)
    const logs = [slow.log().slice(before), ...[site.daemons[0]!, ...fast].map(daemon => daemon.log())]
    for (const log of logs) expect(log).not.toContain('stopped downloading from peer')
  }, 600_000)
})
