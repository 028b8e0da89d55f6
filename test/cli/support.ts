import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { createApi } from '../../daemon/api/http/index.ts'
import { type Fake, fakeService } from '../daemon/api/http/fake/index.ts'
import { type Run, type RunOptions, runFleetctl } from '../support/fleetctl.ts'

/** The built program, for the tests that need a process. */
export const FLEETCTL = join(import.meta.dirname, '../../dist/fleetctl.js')

/** A test harness that runs fleetctl in this process, against a real API server with fake handlers. */
export interface Bench {
  readonly dir: string
  readonly fake: Fake
  readonly address: string
  readonly keyFile: string
  /** A directory with one small file, to build images from. */
  readonly source: string
  /** The environment that points fleetctl at the server and the key. */
  readonly env: NodeJS.ProcessEnv
  run(args: readonly string[], options?: Partial<RunOptions>): Promise<Run>
  /** Runs with --format json and returns the parsed output. Throws on a non-zero exit code. */
  json<T>(...args: string[]): Promise<T>
  /** Replaces the fake daemon with a new one that already belongs to a fleet, and returns it. */
  claimed(): Promise<Fake>
  close(): Promise<void>
}

export async function bench(): Promise<Bench> {
  const dir = await mkdtemp(join(tmpdir(), 'fleetctl-test-'))
  const keyFile = join(dir, 'operator.key')
  const source = join(dir, 'small-source')
  await mkdir(source)
  await writeFile(join(source, 'index.html'), 'hello')
  // The API server's handlers cannot be replaced after creation, so a proxy forwards each call to the current fake.
  let fake = fakeService()
  const service = new Proxy(fake.handlers, { get: (_, name) => fake.handlers[name as keyof typeof fake.handlers] })
  const api = createApi({ handlers: service, log: pino({ level: 'silent' }) })
  const address = await api.listen(`unix:${join(dir, 'api.sock')}`)
  const env = { PATH: process.env.PATH, HOME: dir, FLEETCTL_API: address, FLEETCTL_KEY: keyFile }

  const bench: Bench = {
    env,
    dir,
    address,
    keyFile,
    source,
    get fake() {
      return fake
    },
    run: (args, options) => runFleetctl(args, { ...options, env: { ...env, ...options?.env } }),
    async json<T>(...args: string[]) {
      const result = await bench.run(['--format', 'json', ...args])
      if (result.code !== 0) throw new Error(`fleetctl ${args.join(' ')}: ${result.code}: ${result.stderr}`)
      return JSON.parse(result.stdout) as T
    },
    async claimed() {
      fake = fakeService()
      await bench.json('init')
      return fake
    },
    async close() {
      await api.close()
      await rm(dir, { recursive: true, force: true })
    },
  }
  return bench
}
