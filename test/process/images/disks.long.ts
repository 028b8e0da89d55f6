import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { on } from '../../netns/support.ts'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { rotChunk, storedChunks } from '../../support/store.ts'
import { eventually } from '../../support/wait.ts'
import { createSite, fetchImage, heldOf, noise, RATE, receivedOf, type Site, toHold, verify } from './support.ts'

const MIB = 24
const SIZE = MIB * 2 ** 20

describe.skipIf(lacks(...NAMESPACES))('image transfer under disk faults and garbage collection', () => {
  let site: Site
  let small: string
  beforeAll(async () => {
    site = await createSite(3)
    small = join(site.box.dir, 'small')
    mkdirSync(small)
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=48m', 'tmpfs', small])
  }, 400_000)
  afterAll(async () => {
    if (small !== undefined) execFileSync('umount', ['--lazy', small])
    await site?.close()
  })

  test('a transfer completes once its only source repairs a corrupt chunk', async () => {
    const image = await site.build(0, 'rotten', noise(4))
    expect((await fetchImage(site.daemons[1]!, image)).code).toBe(0)
    site.part([0], [2])
    const rotten = rotChunk(site.daemons[1]!.dir)
    expect((await fetchImage(site.daemons[2]!, image)).code).toBe(0)
    expect(site.daemons[1]!.log()).toContain(`chunk ${rotten.slice(0, 12)} is corrupt on disk`)
    expect(site.daemons[1]!.log()).toContain(`repaired chunk ${rotten.slice(0, 12)} from a peer`)
    expect(storedChunks(site.daemons[2]!.dir).wrong).toEqual([])
    expect(await verify(site.daemons[2]!, image)).toBe(0)
    expect(await verify(site.daemons[1]!, image)).toBe(0)
    site.heal()
  }, 600_000)

  test('fails when the disk fills up, and resumes once space is freed', async () => {
    const image = await site.build(0, 'large', noise(MIB))
    const { token } = await site.daemons[0]!.json<{ token: string }>('invite', '--ttl', '1h')
    await site.kill(2)
    const daemon = await site.box.start({
      ...on(site.hosts[2]!),
      name: 'small',
      join: [token],
      flags: ['--quota', '95%', '--min-free', '0'],
    })
    const fetching = fetchImage(daemon, image)
    await toHold(daemon, image, 0.3)
    const filler = join(small, 'filler')
    try {
      writeFileSync(filler, Buffer.alloc(48 * 2 ** 20))
    } catch (error) {
      // The write is meant to fill the disk.
      expect((error as NodeJS.ErrnoException).code).toBe('ENOSPC')
    }
    const refused = await fetching
    expect(refused.code).toBe(1)
    expect(refused.stderr).toMatch(/disk is full|no space|free some space/i)
    const { held, chunks } = (await heldOf(daemon, image))!
    expect(held).toBeLessThan(chunks)
    const before = await receivedOf(daemon, image)
    rmSync(filler)
    await eventually('the daemon to take it', async () => (await fetchImage(daemon, image)).code === 0, {
      seconds: 60,
    })
    expect(await verify(daemon, image)).toBe(0)
    const received = await receivedOf(daemon, image)
    console.log(`${before} bytes had come when the disk was full, ${received} in all for ${SIZE}`)
    expect(received).toBeLessThanOrEqual(SIZE * 1.2)
  }, 600_000)

  test('a transfer completes despite repeated garbage collection on the sender and the receiver', async () => {
    const image = await site.build(0, 'collected', noise(MIB))
    await site.daemons[0]!.json('image', 'pin', 'collected:1')
    const receiver = site.daemons[1]!
    const old = await site.build(1, 'old', noise(2))
    const fetching = fetchImage(receiver, image)
    for (const part of [0, 0.2, 0.4]) {
      await toHold(receiver, image, part)
      // Slow the link so that the transfer is still running when the gc ends. If the image were complete, the gc would
      // remove it as unused.
      site.hosts[1]!.rateBothWays('eth0', '1mbit')
      for (const at of [0, 1]) await site.daemons[at]!.json('image', 'gc', '--all')
      const { held, chunks } = (await heldOf(receiver, image))!
      expect(held).toBeGreaterThanOrEqual(part * chunks)
      expect(held).toBeLessThan(chunks)
      site.hosts[1]!.rateBothWays('eth0', RATE)
    }
    const { code, stderr } = await fetching
    expect(code, stderr).toBe(0)
    expect(await verify(receiver, image)).toBe(0)
    expect(await heldOf(receiver, old)).toBeUndefined()
  }, 600_000)

  test('a transfer completes even if both peers remove another image that shares its chunks', async () => {
    const shared = noise(MIB / 2)
    const image = await site.build(0, 'stays', Buffer.concat([shared, noise(MIB / 2)]))
    const other = await site.build(0, 'goes', Buffer.concat([noise(2), shared]))
    const receiver = site.daemons[1]!
    expect((await fetchImage(receiver, other)).code).toBe(0)
    const fetching = fetchImage(receiver, image)
    await toHold(receiver, image, 0.6)
    for (const at of [0, 1]) {
      const { bytes } = await site.daemons[at]!.json<{ bytes: number }>('image', 'rm', 'goes:1')
      // The removal frees only the image's unique 2 MiB and the chunk that borders on the shared content.
      expect(bytes).toBeGreaterThanOrEqual(2 * 2 ** 20 - 256 * 1024)
      expect(bytes).toBeLessThan(3 * 2 ** 20)
    }
    const { code, stderr } = await fetching
    expect(code, stderr).toBe(0)
    for (const at of [0, 1]) expect(await verify(site.daemons[at]!, image)).toBe(0)
    expect(await receivedOf(receiver, image)).toBeLessThan(SIZE * 0.6)
  }, 600_000)
})
