import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Ajv } from 'ajv'
import { afterAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { readDeployFile } from '../../cli/apps/file/file.ts'
import { loadConfig } from '../../daemon/config/index.ts'
import { ROOT } from '../../packaging/project.ts'
import fleetdSchema from '../../protocol/schemas/fleetd.schema.json'
import deploySchema from '../../protocol/schemas/fleetd-deploy.schema.json'
import { fencesOf } from '../docs/read.ts'

const EDITOR_KEYWORDS = ['errorMessage', 'patternErrorMessage', 'enumDescriptions']
const ajv = new Ajv({ strictTypes: false, inlineRefs: false, keywords: EDITOR_KEYWORDS, code: { optimize: false } })
const [isDeploy, isConfig] = [ajv.compile(deploySchema), ajv.compile(fleetdSchema)]

const directory = mkdtempSync(join(tmpdir(), 'fleetd-schemas-'))
afterAll(() => rmSync(directory, { recursive: true }))

interface Verdicts {
  readonly parser: boolean
  readonly schema: boolean
}
const ACCEPTED: Verdicts = { parser: true, schema: true }
const REJECTED: Verdicts = { parser: false, schema: false }

async function verdictsOn(kind: 'deploy' | 'fleetd', yaml: string, environment?: string): Promise<Verdicts> {
  const file = join(directory, `${kind}.yaml`)
  writeFileSync(file, yaml)
  const reading = kind === 'deploy' ? readDeployFile(file, environment) : loadConfig(['--config', file], {}, '0')
  const parser = await reading.then(Boolean, () => false)
  return { parser, schema: (kind === 'deploy' ? isDeploy : isConfig)(parse(yaml, { merge: true })) }
}

const withRequired = (yaml: string): string =>
  `${/^name:/m.test(yaml) ? '' : 'name: shop\n'}${/^(source|build):/m.test(yaml) ? '' : 'source: .\n'}${yaml}`

const filesIn = (folder: string, extension: string): string[] =>
  readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
    .filter(path => path.endsWith(extension))
    .map(path => join(folder, path))
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

test('the schemas accept the files in examples/ and the packaged fleetd.yaml', () => {
  const files = [...filesIn('examples', '.yaml'), 'packaging/debian/fleetd.yaml']
  expect(files.length).toBeGreaterThan(8)
  expect(files.filter(file => !(file.endsWith('fleetd.yaml') ? isConfig : isDeploy)(parse(read(file))))).toEqual([])
})

/** The YAML blocks of a page, and the YAML files that its commands write. */
const examplesIn = (page: string): string[] => [
  ...fencesOf(page).flatMap(({ language, body }) => (language === 'yaml' ? [body] : [])),
  ...[...page.matchAll(/\.yaml <<'(\w+)'\n(.*?)^\1$/gms)].map(([, , body]) => body!),
]

// Examples that the parsers reject are skipped as other kinds of YAML file. This hides no broken example, because the
// tests in test/docs check that every deploy.yaml and fleetd.yaml example is valid.
test('the schemas accept every example in the manual that the parsers accept', async () => {
  const examples = ['README.md', ...filesIn('docs', '.md')].map(read).flatMap(examplesIn)
  let accepted = 0
  for (const yaml of examples)
    for (const { parser, schema } of [
      await verdictsOn('deploy', withRequired(yaml)),
      await verdictsOn('fleetd', yaml),
    ]) {
      if (parser) expect(schema, yaml).toBe(true)
      accepted += Number(parser)
    }
  expect(accepted).toBeGreaterThan(20)
})

test.each([
  'name: acme/shop\ngroup: 12\nexclude: test',
  'group:\nrollout:\njobs:\nenvironments:\nrun:\n  user:\n  env:\n  drift:\n    ignore:',
  'build: { args: [A=1], platform: linux/arm64 }',
  'run: { command: [sleep, 10, null], user: 60001, env: { A: 1.10, B: true, C: , 1: x } }',
  'run: { command: true, env: A=1, secrets: TOKEN, services: [] }',
  'run: { keep: "2", healthcheck: OFF, killMode: All, stopSignal: quit, stopTimeout: 1 hour 30m }',
  'run: { resources: { memory: 536870912, cpus: "1.5" }, checks: { tcp: 8080 } }',
  'run: { ports: [80, "${FLEET_ADDRESS}:81:81", { target: 82, published: "82" }], volumes: { target: /a } }',
  'run: { checks: [&a { tcp: 1, timeout: .5s }, { <<: *a, tcp: 2 }] }',
  'interpolate: yes\nrun: { env: { P: 80 }, checks: [{ http: "http://a:${P}/" }], services: { a: { port: $P } } }',
  'preDeploy: [migrate, 1]\njobs: { a: { command: a, schedule: "@daily" } }',
  'preDeploy: { command: migrate, timeout: 1h }\nplacement: { hosts: db1, failover: Never }',
  'rollout: { strategy: Waves, waves: [1, 10%], maxUnavailable: 25%, minHealthy: 0, force: 1 }',
  'placement: { replicas: 2 }\nenvironments: { a: { placement: null }, b: { placement: { replicas: ~ } }, c: }',
  'jobs: { a: { command: a, schedule: "@daily" } }\nenvironments: { a: { jobs: { a: { timeout: 1m } } }, b: { jobs: { a: ~ } } }',
])('the parser and the schema of deploy.yaml accept %j', async yaml => {
  expect(await verdictsOn('deploy', withRequired(yaml))).toEqual(ACCEPTED)
})

test.each([
  'grop: web',
  'group: [a, b]',
  'group: a b',
  'build: app',
  'placement:',
  'placement: { replicas: 0 }',
  'placement: { replicas: two }',
  'preDeploy: { timeout: 1m }',
  'jobs: { a: { command: a } }',
  'run: { comand: a }',
  'run: { stopTimeout: 30 }',
  'run: { stopSignal: STOP }',
  'run: { healthcheck: maybe }',
  'run: { env: [A] }',
  'run: { checks: [{ https: "https://a/" }] }',
  'run: { ports: [{ published: 80 }] }',
  'run: { services: { Web: { port: 80 } } }',
  'run: { services: { web: {} } }',
  'rollout: { strategy: fast }',
  'environments: { a: { run: { comand: a } } }',
  'environments: { a: { environments: {} } }',
])('the parser and the schema of deploy.yaml reject %j', async yaml => {
  expect(await verdictsOn('deploy', withRequired(yaml))).toEqual(REJECTED)
})

test('a deploy file needs a name and a source, either at the top level or in its environments', async () => {
  for (const yaml of ['name: a', 'source: .']) expect(await verdictsOn('deploy', yaml)).toEqual(REJECTED)
  expect(await verdictsOn('deploy', 'environments: { a: { name: a, source: . } }', 'a')).toEqual(ACCEPTED)
})

test.each([
  '# only a comment',
  'tag:\nlayers:\nlisten:',
  'name: 010\nlisten: 7946\njoin: seed\ntag: [a=1]\nweb: false\nmdns: no\nlogLevel: WARNING\nquota: 1000000',
  'layers: { a: { driver: exec, switch: a, prepare: { run: b, timeout: 1h } } }',
  'layers: { a: { driver: machine, slots: [/a, /b], boot: { booted: a, try: b, commit: c, back: d } } }',
  'promises: { a: { ttl: 2 days, repair: { run: a, attempts: "2" } } }',
])('the parser and the schema of fleetd.yaml accept %j', async yaml => {
  expect(await verdictsOn('fleetd', yaml)).toEqual(ACCEPTED)
})

test.each([
  'tags: { a: b }',
  'zone:',
  'class: laptop',
  'handlerConcurrency: 1.5',
  'layers: { a: { command: a } }',
  'layers: { a: { driver: proces, command: a } }',
  'layers: { a: { driver: service } }',
  'layers: { a: { driver: process, command: a, unit: a } }',
  'layers: { a: { driver: machine, slots: /a } }',
  'services: { a: { port: $PORT } }',
])('the parser and the schema of fleetd.yaml reject %j', async yaml => {
  expect(await verdictsOn('fleetd', yaml)).toEqual(REJECTED)
})
