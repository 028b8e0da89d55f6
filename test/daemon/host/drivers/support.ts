import { mkdtempSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { chmod, rm, writeFile } from 'node:fs/promises'
import { get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import * as z from 'zod'
import {
  createDriver,
  type Driver,
  FreePorts,
  layerSchema,
  type ProgramHost,
} from '../../../../daemon/host/drivers/index.ts'
import { createOwnUsers } from '../../../../daemon/host/drivers/process/own-users.ts'
import { type Digest, generateKeyPair, nodeIdOf, seededRandom, sha256 } from '../../../../protocol/index.ts'
import { unseal } from '../../../../rollout/images/slot/seal.ts'

export const quiet = pino({ level: process.env.TEST_LOG ?? 'silent' })
export const never = new AbortController().signal
export const node = nodeIdOf(generateKeyPair().publicKey)
export const image = (name: string): Digest => sha256(Buffer.from(name))

export interface Lab {
  readonly directory: string
  /** Kills any processes still running in the directory, and then deletes the directory. */
  close(): Promise<void>
}

export function lab(): Lab {
  const directory = mkdtempSync(join(tmpdir(), 'fleetd-drivers-'))
  return {
    directory,
    async close() {
      for (const pid of runningIn(directory)) {
        try {
          process.kill(pid, 'SIGKILL')
        } catch {
          // The process exited after it was listed.
        }
      }
      await unseal(directory)
      await rm(directory, { recursive: true, force: true, maxRetries: 5 })
    },
  }
}

/** Returns the pids of the processes whose working directory is in or below `directory`, excluding zombies. */
export function runningIn(directory: string): number[] {
  return readdirSync('/proc')
    .map(Number)
    .filter(pid => {
      try {
        return Number.isInteger(pid) && readlinkSync(`/proc/${pid}/cwd`).startsWith(directory)
      } catch {
        return false
      }
    })
}

/** The test program: a server that responds with its version, and exits on a request for /crash. */
const SERVER = `
import { createServer } from 'node:http'
import { readFileSync } from 'node:fs'
const version = readFileSync('version', 'utf8')
createServer((request, response) => {
  if (request.url === '/crash') process.exit(3)
  if (request.url === '/env') return response.end(JSON.stringify(process.env))
  response.statusCode = version === 'broken' ? 500 : 200
  response.end(version + ' ' + process.pid)
}).listen(Number(process.env.PORT), '127.0.0.1', () => console.log('version ' + version + ' listens'))
`

/** Returns an unpack function that writes the test server and the given version into a slot directory. */
export const server =
  (version: string) =>
  async (directory: string): Promise<void> => {
    await writeFile(join(directory, 'server.mjs'), SERVER)
    await writeFile(join(directory, 'version'), version)
    await chmod(join(directory, 'server.mjs'), 0o755)
  }

export const serverConfig = (port: number, more: Record<string, unknown> = {}): Record<string, unknown> => ({
  driver: 'process',
  command: [process.execPath, 'server.mjs'],
  env: { PORT: String(port) },
  checks: [{ name: 'http', http: `http://127.0.0.1:${port}/`, interval: '20ms', timeout: '2s' }],
  ...more,
})

export function driverOf(directory: string, config: Record<string, unknown>): Driver {
  const init = { layer: 'app', directory, node, random: seededRandom(7), log: quiet }
  return createDriver(parse(config), { ...init, host: hostIn(directory) })
}

/** A host without tags, secrets or releases. */
export const hostIn = (directory: string): ProgramHost => ({
  variables: async () => ({ FLEET_ADDRESS: '127.0.0.1' }),
  dataDirectory: layer => join(directory, 'data', layer),
  manifestOf: () => undefined,
  releaseUsers: undefined,
  ownUsers: createOwnUsers(directory),
  freePorts: new FreePorts(),
  secrets: { resolve: async () => ({}), redact: text => text },
})

export function parse(config: unknown): z.infer<typeof layerSchema> {
  const parsed = layerSchema.safeParse(config)
  if (!parsed.success) throw new Error(z.prettifyError(parsed.error))
  return parsed.data
}

/** Returns the response body, or undefined if the request fails. */
export function ask(port: number, path = '/'): Promise<string | undefined> {
  return new Promise(resolve => {
    const request = get({ host: '127.0.0.1', port, path, agent: false, timeout: 5_000 }, response => {
      let text = ''
      response.setEncoding('utf8')
      response.on('data', chunk => {
        text += chunk
      })
      response.once('end', () => resolve(text))
      response.once('error', () => resolve(undefined))
    })
    request.once('error', () => resolve(undefined))
    request.once('timeout', () => request.destroy())
  })
}

export const textOf = (path: string): string => readFileSync(path, 'utf8')
