import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { scrape, total } from '../../../bench/fleet/counters.ts'
import { sandbox } from '../../support/daemons.ts'
import { untilAlive } from '../deploy/fleet.ts'
import { fetchImage, noise, verify } from './support.ts'

test('a host that has the previous image receives little more than the changed bytes', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const [builder, host] = await box.fleet(2)
  await untilAlive(builder, 2)
  // Compressed content is not patched, and random bytes look like it.
  const content = Buffer.from(noise(4).toString('hex'))
  const received = async () => total(await scrape(host), 'fleet_image_received_bytes_total')
  async function send(version: string): Promise<number> {
    const before = await received()
    const file = join(box.dir, `${version}.img`)
    writeFileSync(file, content)
    const { digest } = await builder.json(
      'image',
      'build',
      file,
      '--name',
      'os',
      '--version',
      version,
      '--kind',
      'file',
    )
    expect(await fetchImage(host, digest)).toMatchObject({ code: 0 })
    expect(await verify(host, digest)).toBe(0)
    return (await received()) - before
  }

  expect(await send('v1')).toBeGreaterThanOrEqual(content.length / 2)
  // Like a recompiled library, this changes a few bytes of every chunk, so no whole chunk can be reused.
  for (let at = 0; at < content.length; at += 16_384) content[at] ^= 0xff
  expect(await send('v2')).toBeLessThan(content.length / 50)
})
