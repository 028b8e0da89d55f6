import { expect, test } from 'vitest'
import { decodeResponse, encodeFailure } from '../../../../daemon/network/rpc/messages.ts'
import { encode, FleetError } from '../../../../protocol/index.ts'

const thrownBy = (frame: Uint8Array): unknown => {
  try {
    return decodeResponse(frame)
  } catch (error) {
    return error
  }
}

test("preserves an error's code, message and serializable detail", () => {
  const sent = new FleetError('conflict', 'no', { detail: { generation: 8, name: 'x', cause: new Error('hidden') } })
  expect(thrownBy(encodeFailure(sent))).toMatchObject({
    code: 'conflict',
    message: 'no',
    detail: { generation: 8, name: 'x' },
  })
})

test.each([
  ['bytes', new Uint8Array(100)],
  ['a list', ['x']],
  ['null', null],
])('discards an error detail that is %s', (_, detail) => {
  const { code, detail: found } = thrownBy(encode([false, ['internal', 'x', detail]])) as FleetError
  expect([code, found]).toEqual(['internal', {}])
})
