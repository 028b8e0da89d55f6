import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { spawnWithin } from '../../support/isolated-host.ts'
import { eventually } from '../../support/wait.ts'
import type { Machine } from '../private-network/site.ts'

export const CADDY = '/usr/bin/caddy'

/** Answers with its name and the request's path, and echoes what arrives after a WebSocket handshake. */
export const SERVER = `
const { NAME, FLEET_PORT = 3000, FLEET_PRIVATE_ADDRESS } = process.env
require('node:http')
  .createServer((request, response) => response.end(NAME + ' ' + request.url))
  .on('upgrade', (_, socket) => {
    socket.write('HTTP/1.1 101 Switching Protocols\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n')
    socket.on('error', () => {}).pipe(socket)
  })
  .listen(FLEET_PORT, FLEET_PRIVATE_ADDRESS)`

/** Returns what a command printed, also if it failed. */
export async function outputOf(from: Machine, script: string): Promise<string> {
  const child = spawnWithin(from.within, 'sh', '-c', `{ ${script}; } 2>&1`)
  return (await child.stdout!.toArray()).join('').trim()
}

export const curl = (from: Machine, to: Machine, url: string, flags: string) =>
  outputOf(from, `curl -gsS --noproxy '*' --max-time 5 --connect-to ::${to.address}: ${flags} '${url}'`)

/** The serial number of the certificate that a host presents for a name, or an empty string. */
export const serialAt = async (from: Machine, to: Machine, name: string): Promise<string> =>
  /^serial=(\w+)/m.exec(
    await outputOf(
      from,
      `openssl s_client -connect ${to.address}:443 -servername ${name} </dev/null | openssl x509 -noout -serial`,
    ),
  )?.[1] ?? ''

/** Writes a self-signed certificate and its key, and returns their paths. */
export function selfSigned(directory: string, file: string, altName: string, days = 90) {
  const [certificate, key] = [join(directory, `${file}.crt`), join(directory, `${file}.key`)]
  const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${file} -days ${days}`
  const flags = ['-addext', `subjectAltName=${altName}`, '-keyout', key, '-out', certificate]
  execFileSync('openssl', [...request.split(' '), ...flags], { stdio: 'pipe' })
  return { certificate, key }
}

const RATE_LIMITED = `
const [cert, key] = process.argv.slice(1).map(file => require('node:fs').readFileSync(file))
require('node:https').createServer({ cert, key }, (request, response) => {
  console.log('request')
  response.writeHead(429, { 'retry-after': '7200', 'content-type': 'application/problem+json' })
  response.end('{"type":"urn:ietf:params:acme:error:rateLimited","detail":"too many certificates already issued"}')
}).listen(14000, () => console.log('Listening on'))`

/** A certificate authority on a machine of its own. Each start replaces the server at the same URL. */
export function authorityOn(machine: Machine, directory: string) {
  const { certificate, key } = selfSigned(directory, 'acme', `IP:${machine.address}`)
  let server: ReturnType<typeof spawnWithin> | undefined
  let log = ''

  async function stop(): Promise<void> {
    if (server?.kill()) await once(server, 'exit')
    server = undefined
  }

  async function start(...command: string[]): Promise<void> {
    await stop()
    log = ''
    server = spawnWithin(machine.within, ...command)
    server.stdout!.on('data', chunk => {
      log += chunk
    })
    await eventually('the authority to listen', () => log.includes('Listening on'), { seen: () => log })
  }

  return {
    acme: { directory: `https://${machine.address}:14000/dir`, ca: readFileSync(certificate, 'utf8') },
    count: (line: string): number => log.split(line).length - 1,
    stop,
    startRateLimited: () => start(process.execPath, '-e', RATE_LIMITED, certificate, key),
    /** Starts pebble, and returns curl's flag for trusting its certificates. */
    async startPebble(certificateValidityPeriod?: number): Promise<string> {
      const [config, root] = [join(directory, 'pebble.json'), join(directory, 'root.crt')]
      const addresses = { listenAddress: '0.0.0.0:14000', managementListenAddress: '0.0.0.0:15000' }
      const pebble = {
        ...addresses,
        certificate,
        privateKey: key,
        httpPort: 80,
        tlsPort: 443,
        certificateValidityPeriod,
      }
      writeFileSync(config, JSON.stringify({ pebble }))
      // By default pebble sleeps for up to 15 s before each validation.
      await start('env', 'PEBBLE_VA_NOSLEEP=1', 'pebble', '-config', config)
      const url = `https://${machine.address}:15000/roots/0`
      await curl(machine, machine, url, `--retry 9 --retry-connrefused --cacert ${certificate} -o ${root}`)
      return `--cacert ${root}`
    },
  }
}
