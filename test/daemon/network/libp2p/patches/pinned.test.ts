import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

/**
 * Packages whose internals fleetd relies on. Each entry gives the reviewed version, and the files in daemon/network to
 * review again before upgrading the package.
 */
const PINNED: Record<string, readonly [version: string, users: string]> = {
  '@chainsafe/libp2p-gossipsub': ['14.1.2', 'libp2p/patches/gossip-*.ts, gossip/limits.ts'],
  '@chainsafe/libp2p-noise': ['16.1.5', 'libp2p/patches/noise-streams.ts, admission/unadmitted.ts'],
  '@chainsafe/libp2p-yamux': ['7.0.4', 'libp2p/patches/yamux-frames.ts, libp2p/muxer.ts'],
  '@libp2p/circuit-relay-v2': ['3.2.24', 'libp2p/patches/relay-reservations.ts, relay/{circuits,components,hop}.ts'],
  '@libp2p/crypto': ['5.1.8', 'libp2p/patches/ed25519-only.ts'],
  '@libp2p/mdns': ['11.0.47', 'libp2p/patches/mdns-socket.ts'],
  '@libp2p/tcp': ['10.1.19', 'libp2p/patches/tcp-sockets.ts'],
  'dns-packet': ['5.6.1', 'libp2p/patches/dns-decoder.ts'],
  libp2p: ['2.10.0', 'libp2p/patches/{connection-field,peer-store}.ts, libp2p/node.ts, admission/unadmitted.ts'],
  'multicast-dns': ['7.2.5', 'libp2p/patches/{dns-decoder,udp-packets}.ts, mdns/multicast.ts'],
}

const read = (file: string) => JSON.parse(readFileSync(new URL(`../../../../../${file}`, import.meta.url), 'utf8'))
const { devDependencies } = read('package.json')
const locked = Object.keys(read('package-lock.json').packages)

test.each(Object.entries(PINNED))(
  '%s is pinned to the reviewed version and has only one installed copy',
  (name, [version, users]) => {
    const advice = `check ${users} in daemon/network against the new version, then update this test`
    expect(devDependencies[name], advice).toBe(version)
    expect(read(`node_modules/${name}/package.json`).version, advice).toBe(version)
    // Require a single copy, because fleetd's patches would not apply to a second copy.
    expect(locked.filter(path => path.endsWith(`node_modules/${name}`))).toEqual([`node_modules/${name}`])
  },
)
