import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { readBinaryBody, recycleBody } from '../../../../daemon/api/http/binary-body.ts'

const MIB = 1024 * 1024
const read = (fill: number): Promise<Buffer> =>
  readBinaryBody(Readable.from([Buffer.alloc(MIB, fill), Buffer.alloc(MIB, fill)]), String(2 * MIB), 4 * MIB)

test('does not give one buffer to two requests, even if it was returned to the pool twice', async () => {
  const first = await read(1)
  await read(2)
  expect(first.equals(Buffer.alloc(2 * MIB, 1))).toBe(true)
  recycleBody(first)
  recycleBody(first)
  expect([(await read(3)).buffer === first.buffer, (await read(4)).buffer === first.buffer]).toEqual([true, false])
})

test.each(['11', undefined])('rejects a body over the size limit when Content-Length is %s', async announced => {
  const body = readBinaryBody(Readable.from([Buffer.alloc(6), Buffer.alloc(5)]), announced, 10)
  await expect(body).rejects.toMatchObject({ code: 'too-large' })
})
