import { spawn } from 'node:child_process'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { build } from 'esbuild'
import pino from 'pino'
import { createApi } from '../../daemon/api/http/index.ts'
import { type Fake, fakeService } from '../daemon/api/http/fake/index.ts'

const ROOT = resolve(import.meta.dirname, '../..')

export interface Run {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

/**
 * A test harness that runs the bundled fleetctl, one process per command, against a real API server with fake handlers.
 */
export interface Bench {
  readonly dir: string
  readonly fake: Fake
  readonly address: string
  readonly keyFile: string
  /** A directory with one small file, to build images from. */
  readonly source: string
  run(
    args: readonly string[],
    options?: { env?: NodeJS.ProcessEnv; onStdout?: (text: string, kill: () => void) => void },
  ): Promise<Run>
  /** Runs with --format json and returns the parsed output. Throws on a non-zero exit code. */
  json<T>(...args: string[]): Promise<T>
  /** Replaces the fake daemon with a new one that already belongs to a fleet, and returns it. */
  claimed(): Promise<Fake>
  close(): Promise<void>
}

/** Bundles fleetctl into `dir` as build.mjs does. */
export async function bundle(dir: string): Promise<{ file: string; inputs: readonly string[] }> {
  const { metafile } = await build({
    entryPoints: { fleetctl: join(ROOT, 'cli/main.ts') },
    outdir: dir,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    minify: true,
    format: 'esm',
    platform: 'node',
    target: 'node20.19',
    metafile: true,
    absWorkingDir: ROOT,
    define: { __VERSION__: '"1.2.3"' },
    banner: {
      js: "import{createRequire as __createRequire}from'node:module';const require=__createRequire(import.meta.url);",
    },
  })
  // Collect the modules that load at startup: the entry point and its static imports.
  const outputs = Object.entries(metafile.outputs)
  const loaded = new Set<string>()
  const load = (name: string): void => {
    if (loaded.has(name)) return
    loaded.add(name)
    for (const { path, kind } of metafile.outputs[name]!.imports)
      if (kind === 'import-statement' && path in metafile.outputs) load(path)
  }
  load(outputs.find(([name]) => name.endsWith('/fleetctl.mjs'))![0])
  return {
    file: join(dir, 'fleetctl.mjs'),
    inputs: [...loaded].flatMap(name => Object.keys(metafile.outputs[name]!.inputs)),
  }
}

export async function bench(): Promise<Bench> {
  const dir = await mkdtemp(join(tmpdir(), 'fleetctl-test-'))
  const { file } = await bundle(join(dir, 'bin'))
  const keyFile = join(dir, 'operator.key')
  const source = join(dir, 'small-source')
  await mkdir(source)
  await writeFile(join(source, 'index.html'), 'hello')
  // The API server's handlers cannot be replaced after creation, so a proxy forwards each call to the current fake.
  let fake = fakeService()
  const service = new Proxy(fake.handlers, { get: (_, name) => fake.handlers[name as keyof typeof fake.handlers] })
  const api = createApi({ handlers: service, log: pino({ level: 'silent' }) })
  const address = await api.listen(`unix:${join(dir, 'api.sock')}`)

  const bench: Bench = {
    dir,
    address,
    keyFile,
    source,
    get fake() {
      return fake
    },
    run: (args, { env = {}, onStdout } = {}) =>
      new Promise((done, fail) => {
        const child = spawn(process.execPath, [file, ...args], {
          stdio: ['ignore', 'pipe', 'pipe'],
          env: { PATH: process.env.PATH, HOME: dir, FLEETCTL_API: address, FLEETCTL_KEY: keyFile, ...env },
        })
        const out = { stdout: '', stderr: '' }
        child.stdout.on('data', (part: Buffer) => {
          out.stdout += part
          onStdout?.(out.stdout, () => child.kill('SIGINT'))
        })
        child.stderr.on('data', (part: Buffer) => {
          out.stderr += part
        })
        child.once('error', fail)
        child.once('close', code => done({ code, ...out }))
      }),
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
