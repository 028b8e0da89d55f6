import { execFile } from 'node:child_process'
import { existsSync, lstatSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { programsOf } from '../../cli/hosts/package/programs.ts'
import { copyCheckout } from '../support/checkout.ts'
import { deployHello } from './support.ts'

// Tests installing fleetd outside the checkout with npm and pnpm. Requires access to the npm registry.

const PNPM = 'pnpm@12.31.0'
const TIMEOUT_MS = 400_000

const dir = mkdtempSync(join(tmpdir(), 'fleetd-npm-'))
const repository = join(dir, 'repository')
afterAll(() => rmSync(dir, { recursive: true, force: true }))

/** Runs a command as a user's shell would, without the npm_* variables inherited from the test run. */
async function run(cwd: string, [program, ...args]: string[], more: NodeJS.ProcessEnv = {}): Promise<string> {
  const own = Object.entries(process.env).filter(([name]) => !/^npm_(?!config_(registry|cache))/.test(name))
  const env = { ...Object.fromEntries(own), npm_config_prefer_offline: 'true', ...more }
  return (await promisify(execFile)(program!, args, { cwd, env })).stdout.trim()
}

beforeAll(async () => {
  copyCheckout(repository)
  await run(repository, ['git', 'init', '--quiet'])
  await run(repository, ['git', 'add', '.'])
  await run(repository, ['git', '-c', 'user.name=test', '-c', 'user.email=test@example.com', 'commit', '-qm', 'test'])
}, TIMEOUT_MS)

let packing: Promise<string> | undefined
const packed = (): Promise<string> =>
  (packing ??= run(repository, ['npm', 'pack', '--silent', '--pack-destination', dir]).then(name => join(dir, name)))

test.each([10, 11])(
  'npm %i installs from a git URL all that a host and the example app need',
  async major => {
    const prefix = join(dir, `from git ${major}`)
    const tools = join(dir, `npm-${major}`)
    await run(dir, ['npm', 'install', '--prefix', tools, `npm@${major}`])
    const PATH = `${tools}/node_modules/.bin:${process.env.PATH}`
    expect(await run(dir, ['npm', '--version'], { PATH })).toMatch(new RegExp(`^${major}\\.`))
    const installed = join(prefix, 'lib/node_modules/@fleetd/fleetd')
    await run(dir, ['npm', 'install', '--global', '--prefix', prefix, `git+file://${repository}`], { PATH })
    expect(lstatSync(installed).isDirectory()).toBe(true)
    expect(await deployHello(join(prefix, 'bin'))).toMatchObject({ answer: 'Hello from alone\n' })
    const recipe = { version: '1.0.0', architecture: 'arm64', runtime: undefined, date: new Date() } as const
    expect([...programsOf({ ...recipe, build: join(installed, 'dist') }).keys()]).toContain('man/man8/fleetd.8')
  },
  TIMEOUT_MS,
)

test(
  'npm pack in a fresh clone includes only the programs, units, man pages, schemas and licences',
  async () => {
    const files = (await run(dir, ['tar', '-tzf', await packed()]))
      .split('\n')
      .map(file => file.replace('package/', ''))
    const named = ['LICENSE', 'README.md', 'package.json', 'dist/THIRD-PARTY.txt', 'dist/sbom.cdx.json']
    named.push('dist/schemas/fleetd-deploy.schema.json', 'dist/schemas/fleetd.schema.json')
    named.push('dist/man/man1/fleetctl.1', 'dist/man/man8/fleetd.8', 'dist/fleetd-launcher', 'dist/fleetd-daemon.cache')
    const kinds =
      /^dist\/(fleetd(-[a-z0-9-]+)?\.c?js|fleetctl(-\w+)?\.js|page\/[\w.]+|system\/.+|node_modules\/(classic-level|koffi)\/.+)$/
    expect(files.filter(file => !kinds.test(file)).toSorted()).toEqual(named.toSorted())

    const { components } = JSON.parse(readFileSync(join(repository, 'dist/sbom.cdx.json'), 'utf8'))
    const names = (components as { name: string }[]).map(({ name }) => name)
    expect(names).toContain('libp2p')
    expect(names).not.toContain('vitest')
  },
  TIMEOUT_MS,
)

test(
  'an npm install from the packed tarball can deploy the example app',
  async () => {
    const prefix = join(dir, 'from-pack')
    await run(dir, ['npm', 'install', '--global', '--offline', '--prefix', prefix, await packed()])
    expect(await deployHello(join(prefix, 'bin'))).toMatchObject({ answer: 'Hello from alone\n' })
    expect(readFileSync(join(prefix, 'bin/fleetctl'), 'utf8')).toMatch(/^#!\/usr\/bin\/env node\n/)
  },
  TIMEOUT_MS,
)

test(
  'a pnpm install can deploy the example app',
  async () => {
    const home = join(dir, 'pnpm-home')
    await run(dir, ['npm', 'install', '--prefix', join(dir, 'pnpm'), PNPM])
    const pnpm = [join(dir, 'pnpm/node_modules/.bin/pnpm'), '--store-dir', join(dir, 'pnpm-store')]
    await run(dir, [...pnpm, 'add', '--global', await packed()], {
      PNPM_HOME: home,
      PATH: `${home}/bin:${process.env.PATH}`,
    })
    expect(await deployHello(join(home, 'bin'))).toMatchObject({ answer: 'Hello from alone\n' })
  },
  TIMEOUT_MS,
)

test(
  'npx in a checkout runs fleetctl without building it again',
  async () => {
    await packed()
    const mark = join(repository, 'dist/mark')
    writeFileSync(mark, '')
    const cache = { npm_config_cache: join(dir, 'npx-cache') }
    expect(await run(repository, ['npx', 'fleetctl', '--version'], cache)).toMatch(/^\d+\.\d+\.\d+/)
    expect(existsSync(mark)).toBe(true)
  },
  TIMEOUT_MS,
)
