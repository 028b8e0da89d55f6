import type { Connection } from '@libp2p/interface'
import type { Libp2p } from 'libp2p'
import { afterEach, expect, test } from 'vitest'
import { createSessions } from '../../../../daemon/network/admission/sessions.ts'
import { generateKeyPair, LIMITS, nodeIdOf } from '../../../../protocol/index.ts'
import { admissionOf, quiet } from '../support.ts'

const ends: (() => void)[] = []
afterEach(() => {
  for (const end of ends.splice(0)) end()
})

/** Creates a session manager on a stub libp2p, and returns a function that simulates a new connection. */
async function host() {
  const key = generateKeyPair()
  const events = new EventTarget()
  const tell = (type: string, detail: unknown) => void events.dispatchEvent(Object.assign(new Event(type), { detail }))
  const libp2p = { addEventListener: events.addEventListener.bind(events), handle: async () => {}, peerStore: {} }
  await createSessions({
    libp2p: libp2p as unknown as Libp2p,
    self: nodeIdOf(key.publicKey),
    boot: 'boot',
    admission: admissionOf(key, 'fleet'),
    log: quiet,
    heard: () => {},
  })
  let count = 0
  return (direction: 'inbound' | 'outbound') => {
    const peer = nodeIdOf(generateKeyPair().publicKey)
    const made = { aborted: false }
    const connection = {
      id: String(count++),
      direction,
      remotePeer: peer,
      remoteAddr: 'somewhere',
      abort() {
        made.aborted = true
      },
      newStream: () => new Promise(() => {}),
    } as unknown as Connection
    tell('connection:open', connection)
    ends.push(() => tell('connection:close', connection))
    return made
  }
}

test('closes the oldest unauthenticated inbound connection when there are too many of them', async () => {
  const connect = await host()
  const silent = Array.from({ length: LIMITS.arriving }, () => connect('inbound'))
  expect(silent.some(({ aborted }) => aborted)).toBe(false)
  const late = [connect('inbound'), connect('inbound')]
  expect(silent.map(({ aborted }) => aborted).lastIndexOf(true)).toBe(1)
  expect(late.some(({ aborted }) => aborted)).toBe(false)
})

test('unauthenticated inbound connections do not block outbound dials', async () => {
  const connect = await host()
  for (let i = 0; i < 200; i++) connect('inbound')
  const dialled = Array.from({ length: 3 }, () => connect('outbound'))
  expect(dialled.some(({ aborted }) => aborted)).toBe(false)
})
