import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readDeployFile } from '../../cli/apps/file/file.ts'
import { loadConfig } from '../../daemon/config/index.ts'
import { CI_FILES } from '../parts.ts'
import { commandsOf, fencesOf, headingsOf, linksOf, pathsOf, problemIn } from './read.ts'
import { setupOf } from './setup.ts'

// Checks that the docs mention only files, headings, commands, flags and settings that exist. The commands are not run
// here, but in guides.long.ts.

const ROOT = resolve(import.meta.dirname, '../..')
const within = (folder: string): string[] =>
  readdirSync(join(ROOT, folder), { recursive: true }).map(path => join(folder, String(path)))
const documents = [
  'README.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'CHANGELOG.md',
  'bench/README.md',
  ...within('docs'),
  ...within('examples'),
]
  .filter(file => file.endsWith('.md'))
  .map(file => ({ file, text: readFileSync(join(ROOT, file), 'utf8') }))
const all = <T>(find: (text: string) => readonly T[]): (readonly [string, T])[] =>
  documents.flatMap(({ file, text }) => find(text).map(found => [file, found] as const))

let dir: string
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'fleetd-documents-'))
})
afterAll(() => rmSync(dir, { recursive: true }))

test('every link leads to an existing file and heading', () => {
  const links = all(linksOf)
  expect(links.length).toBeGreaterThan(100)
  const broken = links.filter(([file, link]) => {
    const [path = '', heading] = link.split('#')
    const target = path === '' ? join(ROOT, file) : resolve(ROOT, dirname(file), path)
    if (!existsSync(target)) return true
    return heading !== undefined && !headingsOf(readFileSync(target, 'utf8')).includes(heading)
  })
  expect(broken).toEqual([])
})

test('every source path mentioned in the docs exists', () => {
  const paths = all(pathsOf)
  expect(paths.length).toBeGreaterThan(10)
  const files = [...new Set(paths.map(([, path]) => path.split('/')[0]!))].flatMap(top => [top, ...within(top)])
  const isThere = (path: string): boolean => {
    const pattern = new RegExp(`^${path.replaceAll('.', '[.]').replaceAll('*', '[^/]*').replace(/\/$/, '')}([.]ts)?$`)
    return files.some(file => pattern.test(file))
  }
  expect(paths.filter(([, path]) => !isThere(path))).toEqual([])
})

test('every command, flag and npm script mentioned in the docs exists', () => {
  const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { scripts: object }
  const commands = all(commandsOf)
  expect(commands.length).toBeGreaterThan(150)
  const wrong = commands.flatMap(([file, command]) => {
    const problem = problemIn(command, Object.keys(scripts))
    return problem === undefined ? [] : [`${file}: ${command}: ${problem}`]
  })
  expect(wrong).toEqual([])
})

test('the docs check detects an unknown command, flag or npm script', () => {
  for (const wrong of [
    'fleetctl membrs',
    'fleetctl image',
    'fleetctl rollout start --layr app',
    'fleetd --webb off',
    'npm run tset',
  ])
    expect(problemIn(wrong, ['test']), wrong).toBeDefined()
  for (const right of ['fleetctl --timeout 3s rollout explain beta', 'fleetd --init --group=web', 'npm run test'])
    expect(problemIn(right, ['test']), right).toBeUndefined()
})

test('the table of contents links to every page of the manual', () => {
  const listed = linksOf(readFileSync(join(ROOT, 'docs/README.md'), 'utf8'))
  const pages = within('docs')
    .map(path => relative('docs', path))
    .filter(page => page.endsWith('.md') && page !== 'README.md')
  expect(pages.filter(page => !listed.includes(page))).toEqual([])
})

test('every docs page mentioned in the source or the examples exists', () => {
  const folders = ['cli', 'daemon', 'membership', 'protocol', 'rollout', 'packaging', 'bench', 'examples', 'test']
  const named = execFileSync('grep', ['-rIhoE', 'docs/[a-z/-]+[.]md', ...folders], { cwd: ROOT, encoding: 'utf8' })
  expect(named.split('\n').filter(page => !existsSync(join(ROOT, page)))).toEqual([])
})

test('CI runs the commands of the tutorial and of every guide that needs no VM', () => {
  const guides = documents.filter(({ file }) => /^docs\/(guides\/|start\/tutorial)/.test(file))
  const notFollowed = guides.filter(({ file, text }) => {
    const setup = setupOf(text)
    if (setup?.by === undefined) return setup === undefined
    return !CI_FILES.includes(setup.by) || !readFileSync(join(ROOT, setup.by), 'utf8').includes(file)
  })
  expect(notFollowed.map(({ file }) => file)).toEqual(['docs/guides/machines.md'])
})

const yamlExamples = all(text => fencesOf(text).filter(({ language }) => language === 'yaml'))
const isDeployFile = (yaml: string): boolean => /^(source|run):/m.test(yaml)
/** Detects YAML examples that are a policy, a Compose file, a Prometheus configuration, user data or a workflow. */
const isOtherFile = (yaml: string): boolean => /^(deployers|groups|volumes|scrape_configs|runcmd|on):/m.test(yaml)

test('every example of fleetd.yaml is valid', async () => {
  const examples = yamlExamples.filter(([, { body }]) => !isDeployFile(body) && !isOtherFile(body))
  expect(examples.length).toBeGreaterThan(10)
  for (const [file, { body }] of examples) {
    const path = join(dir, 'fleetd.yaml')
    writeFileSync(path, completeConfig(body))
    const checked = loadConfig(['--config', path, '--check-config'], {}, '0')
    await expect(checked, `${file}:\n${body}`).resolves.toBeDefined()
  }
})

test('every example of deploy.yaml is valid', async () => {
  const examples = yamlExamples.filter(([, { body }]) => isDeployFile(body))
  expect(examples.length).toBeGreaterThan(4)
  for (const [file, { body }] of examples) {
    const path = join(dir, 'deploy.yaml')
    writeFileSync(path, completeDeployFile(body))
    await expect(readDeployFile(path), `${file}:\n${body}`).resolves.toBeDefined()
  }
})

/** Completes an excerpt of fleetd.yaml: adds a layer if there is none, or a driver if the layer lacks one. */
function completeConfig(yaml: string): string {
  const layer = 'app:\n    driver: process\n    command: ["true"]\n'
  if (!/^layers:/m.test(yaml)) return `layers:\n  ${layer}${yaml}`
  return /driver:/.test(yaml) ? yaml : yaml.replace(/^ {2}app:\n/m, `  ${layer}`)
}

/** Adds the required keys that an excerpt leaves out. */
const completeDeployFile = (yaml: string): string =>
  `${/^name:/m.test(yaml) ? '' : 'name: shop\n'}${/^(source|build):/m.test(yaml) ? '' : 'source: .\n'}${yaml}`
