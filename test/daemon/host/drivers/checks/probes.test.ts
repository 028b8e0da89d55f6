import { createServer, type Server } from 'node:http'
import { type AddressInfo, connect, createServer as createTcpServer, type Server as TcpServer } from 'node:net'
import { tmpdir } from 'node:os'
import { afterEach, describe, expect, it } from 'vitest'
import { probe } from '../../../../../daemon/host/drivers/checks/probes.ts'
import { freePort } from '../../../../support/ports.ts'
import { never, parse } from '../support.ts'

const open: (Server | TcpServer)[] = []
afterEach(async () => {
  for (const server of open.splice(0)) {
    if ('closeAllConnections' in server) server.closeAllConnections()
    await new Promise(done => server.close(done))
  }
})

async function listen(server: Server | TcpServer): Promise<number> {
  open.push(server)
  await new Promise<void>(done => server.listen(0, '127.0.0.1', done))
  return (server.address() as AddressInfo).port
}

const look = (check: Record<string, unknown>, signal = never): Promise<string | undefined> => {
  const config = parse({ driver: 'process', command: ['x'], checks: [{ name: 'c', timeout: '10s', ...check }] })
  return probe(config.checks[0]!, { cwd: tmpdir(), env: { WORD: 'hello' } }, signal)
}

describe('an http check', () => {
  const answering = async (status: number, body = 'ok'): Promise<string> => {
    const port = await listen(createServer((_, response) => response.writeHead(status).end(body)))
    return `http://127.0.0.1:${port}/healthz`
  }

  it.each([200, 204, 302])('passes on status %i', async status => {
    expect(await look({ http: await answering(status) })).toBeUndefined()
  })

  it.each([404, 500, 503])('fails on status %i and reports it', async status => {
    const url = await answering(status)
    expect(await look({ http: url })).toBe(`${url} answered ${status}`)
  })

  it('passes without reading the whole response if the body never ends', async () => {
    const port = await listen(
      createServer((_, response) => {
        const timer = setInterval(() => response.write('x'.repeat(10_000)), 1)
        response.once('close', () => clearInterval(timer))
      }),
    )
    expect(await look({ http: `http://127.0.0.1:${port}/` })).toBeUndefined()
  })

  it('reports a refused connection', async () => {
    const url = `http://127.0.0.1:${await freePort()}/`
    expect(await look({ http: url })).toBe(`${url}: connection refused (ECONNREFUSED)`)
  })

  it.each([
    ['the server never responds', () => undefined],
    ['the response body stalls', (response: import('node:http').ServerResponse) => response.write('half')],
  ])('times out when %s', async (_, answer) => {
    const port = await listen(createServer((_request, response) => void answer(response)))
    const url = `http://127.0.0.1:${port}/`
    expect(await look({ http: url, timeout: '100ms' })).toBe(`${url} did not answer within 100 ms`)
  })

  it('reports an aborted response', async () => {
    const port = await listen(
      createServer((_, response) => {
        response.writeHead(200, { 'content-length': 100 })
        response.write('half', () => response.destroy())
      }),
    )
    expect(await look({ http: `http://127.0.0.1:${port}/` })).toContain('aborted its response')
  })

  it('fails on a non-HTTP response', async () => {
    const port = await listen(createTcpServer(socket => socket.resume().end('SSH-2.0-OpenSSH\r\n')))
    expect(await look({ http: `http://127.0.0.1:${port}/` })).toContain('HPE_')
  })
})

describe('a tcp check', () => {
  it('passes if it can connect, and then closes the connection', async () => {
    let closed: () => void
    const over = new Promise<void>(resolve => {
      closed = resolve
    })
    const port = await listen(
      createTcpServer(socket =>
        socket
          .resume()
          .on('error', () => undefined)
          .once('close', closed),
      ),
    )
    expect(await look({ tcp: `127.0.0.1:${port}` })).toBeUndefined()
    await over
  })

  it('reports a refused connection', async () => {
    const port = await freePort()
    expect(await look({ tcp: `127.0.0.1:${port}` })).toBe(`127.0.0.1:${port}: connection refused (ECONNREFUSED)`)
  })

  it('accepts an IPv6 host in brackets', async () => {
    expect(await look({ tcp: `[::1]:${await freePort()}` })).toMatch(/^\[::1\]:\d+: /)
  })

  it('fails when it is cancelled', async () => {
    const abort = new AbortController()
    abort.abort()
    const port = await listen(createTcpServer(socket => socket.resume().on('error', () => undefined)))
    expect(await look({ tcp: `127.0.0.1:${port}` }, abort.signal)).toContain('no connection')
    connect(port, '127.0.0.1').destroy()
  })
})

describe('an exec check', () => {
  it("runs with the layer's environment and passes on exit 0", async () => {
    expect(await look({ exec: 'test "$WORD" = hello' })).toBeUndefined()
  })

  it('reports the exit code and the last line of output', async () => {
    expect(await look({ exec: 'echo queue is 900 long; exit 2' })).toBe(
      'echo queue is 900 long; exit 2: exit 2: queue is 900 long',
    )
  })

  it('times out a slow command', async () => {
    expect(await look({ exec: 'sleep 600', timeout: '50ms' })).toBe('sleep 600: timed out after 0.05 s')
  })
})
