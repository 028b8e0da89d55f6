import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { endianness, networkInterfaces, tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { createPeerUsers } from '../../../../daemon/api/web/peer-user.ts'

const NOBODY = 65_534
const hasIPv6 = Object.values(networkInterfaces()).some(each => each?.some(({ address }) => address === '::1'))

async function listenOn(host: string): Promise<{ port: number; accepted: Socket[]; next(): Promise<Socket> }> {
  const accepted: Socket[] = []
  const server = createServer({ allowHalfOpen: true }, socket => accepted.push(socket))
  await once(server.listen(0, host), 'listening')
  onTestFinished(() => {
    for (const socket of accepted) socket.destroy()
    server.close()
  })
  const next = async (): Promise<Socket> => (await once(server, 'connection'))[0]
  return { port: (server.address() as AddressInfo).port, accepted, next }
}

describe.runIf(process.platform === 'linux')('peer uid lookup on real sockets', () => {
  test.for([
    ['IPv4', '127.0.0.1', '127.0.0.1'],
    ['another loopback address', '127.3.2.1', '127.3.2.1'],
    ['IPv6', '::1', '::1'],
    ['an IPv4-mapped address', '127.0.0.1', '::ffff:127.0.0.1'],
  ] as const)(
    'finds the uid of a peer connected over %s, but not after the peer closes its socket',
    async ([, host, dialled], { skip }) => {
      skip(dialled.includes(':') && !hasIPv6, 'no IPv6')
      const uid = process.getuid!() === 0 ? NOBODY : process.getuid!()
      const { port, next } = await listenOn(host)
      const script = `exec 3<>/dev/tcp/${dialled}/${port}; read -r _`
      const client = spawn('/bin/bash', ['--norc', '-c', script], { uid })
      const socket = await next()
      const peerUser = createPeerUsers()
      expect(await peerUser(socket)).toBe(uid)
      client.stdin.end()
      await once(client, 'exit')
      expect(await peerUser(socket)).toBeUndefined()
    },
  )

  test('looks up the uids of 100 connections concurrently', async () => {
    const { port, next, accepted } = await listenOn('127.0.0.1')
    while (accepted.length < 100) {
      connect(port, '127.0.0.1').on('error', () => undefined)
      await next()
    }
    expect(new Set(await Promise.all(accepted.map(createPeerUsers())))).toEqual(new Set([process.getuid!()]))
  })
})

describe.runIf(endianness() === 'LE')('peer uid lookup in a fake /proc', () => {
  const CONNECTION = { remoteAddress: '127.0.0.1', remotePort: 0x9c40, localAddress: '127.0.0.1', localPort: 0x1f2c }
  const PEER = '0100007F:9C40 0100007F:1F2C'
  const LISTENER = '0100007F:1F2C 0100007F:9C40'
  const row = (ends: string, uid: number, inode = 7): string =>
    `   1: ${ends} 01 00000000:00000000 00:00000000 00000000 ${String(uid).padStart(5)}        0 ${inode} 1 0\n`

  test.each([
    ["the peer's user, and not the listener's", { 'net/tcp': row(LISTENER, 0) + row(PEER, 1000) }, 1000],
    ["no uid if only the listener's end is local", { 'net/tcp': row(LISTENER, 0) }, undefined],
    ['no uid for a socket without a process', { 'net/tcp': row(PEER, 0, 0) }, undefined],
    ['no uid if two users have the same addresses', { 'net/tcp': row(PEER, 0) + row(PEER, 1000) }, undefined],
    ['no uid on a system without socket tables', {}, undefined],
    ['no uid if a table cannot be read', { 'net/tcp': row(PEER, 0), 'net/tcp6/is-a-directory': '' }, undefined],
    [
      'no uid for a user from outside the user namespace',
      { 'net/tcp': row(PEER, NOBODY), 'self/uid_map': '0 100000 65536\n' },
      undefined,
    ],
  ])('the socket owner lookup finds %s', async (_title, files, uid) => {
    const proc = mkdtempSync(join(tmpdir(), 'fleetd-proc-'))
    onTestFinished(() => rmSync(proc, { recursive: true }))
    for (const [path, content] of Object.entries<string>(files)) {
      mkdirSync(join(proc, path, '..'), { recursive: true })
      writeFileSync(join(proc, path), content)
    }
    expect(await createPeerUsers(proc)(CONNECTION)).toBe(uid)
  })
})
