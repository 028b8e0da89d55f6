import { createSocket } from 'node:dgram'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import packet from 'dns-packet'
import multicastDns from 'multicast-dns'
import { expect, test, vi } from 'vitest'
import '../../../../../daemon/network/libp2p/patches/dns-decoder.ts'

const found = readFileSync(new URL('../../../../fuzz/corpus/mdns/found-96222a13258dfa19', import.meta.url))
const decode = (bytes: Uint8Array) => packet.decode(Buffer.from(bytes))

test('rejects a truncated or oversized mDNS packet', () => {
  expect(() => decode(found)).toThrow('107 bytes is truncated')
  expect(() => decode(new Uint8Array(9_001))).toThrow('9001 bytes')
  expect(() => decode(new Uint8Array(3))).toThrow()
})

test('multicast-dns uses the replaced decoder, and reports its error as a warning', () => {
  const socket = createSocket('udp4')
  const warned = vi.fn()
  const mdns = multicastDns({ socket, bind: false }).on('warning', warned)
  socket.emit('message', found)
  mdns.destroy()
  expect(String(warned.mock.calls)).toContain('107 bytes is truncated')
})

test('dns-packet still trusts the record counts in a header', () => {
  const file = createRequire(import.meta.url).resolve('dns-packet')
  const unpatched = {} as typeof packet
  new Function('exports', 'require', readFileSync(file, 'utf8'))(unpatched, createRequire(file))
  const claiming = Buffer.from(found).fill(0, 6, 12)
  claiming.writeUInt16BE(200, 6)
  expect(unpatched.decode(claiming).answers).toHaveLength(200)
})

test('decodes a packet filled with minimum-size questions and records', () => {
  const question = { name: '.', type: 'A', class: 'IN' } as const
  const answer = { name: '.', type: 'TXT', class: 'IN', ttl: 1, data: [] } as never
  const { questions, answers } = decode(
    packet.encode({ type: 'query', questions: [question, question], answers: [answer, answer] }),
  )
  expect([questions?.length, answers?.length]).toEqual([2, 2])
})
