import { readFileSync } from 'node:fs'
import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../support/daemons.ts'

/** A malformed DER integer whose header declares a length of 300 million bytes. */
const CLAIM = Uint8Array.from([0x02, 0x84, 0x11, 0xe1, 0xa3, 0x00, 0x01])

const peakKiB = (pid: number) => Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1])

test.each(['RSA', 'ECDSA'])('a handshake with a malformed %s key adds under 5 MB of daemon memory', async type => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const daemon = await box.start({ name: 'a', init: true })
  await daemon.json('members')
  const key = await generateKeyPair('Ed25519')
  const forged = { publicKey: { type, raw: CLAIM }, sign: key.sign.bind(key) }
  const stranger = await createLibp2p({
    transports: [tcp()],
    streamMuxers: [yamux()],
    connectionEncrypters: [components => noise()(Object.create(components, { privateKey: { value: forged } }))],
  })
  onTestFinished(() => stranger.stop())

  const before = peakKiB(daemon.process.pid!)
  // The dialer sends its key last, so its side of the handshake may finish before the daemon hangs up.
  const connection = await stranger.dial(multiaddr(`/ip4/127.0.0.1/tcp/${daemon.port}`)).catch(() => undefined)
  await expect.poll(() => connection?.status ?? 'closed', { timeout: 20_000 }).toBe('closed')

  expect(peakKiB(daemon.process.pid!) - before).toBeLessThan(5_000)
  expect((await daemon.ctl('members')).code).toBe(0)
})
