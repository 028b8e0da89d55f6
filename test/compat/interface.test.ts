import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import * as z from 'zod'
import { FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { fetchFrom } from '../support/http.ts'
import { BUILD_TIMEOUT_MS, buildRelease, extractCommit, RELEASES, ROOT, V0_1 } from './old-build.ts'
import { breakingChanges, type Direction, type Schema } from './schema-changes.ts'

const run = promisify(execFile)

let box: Sandbox
let current: { interface: Awaited<ReturnType<typeof interfaceOf>>; routes: Awaited<ReturnType<typeof routesOf>> }
beforeAll(async () => {
  box = await sandbox()
  await Promise.all(RELEASES.map(buildRelease))
  current = { interface: await interfaceOf(ROOT), routes: await routesOf('new', FLEETD) }
}, BUILD_TIMEOUT_MS)
afterAll(() => box?.close())

async function interfaceOf(tree: string): Promise<{ names: string[]; config: Schema }> {
  const script = join(import.meta.dirname, 'print-interface.ts')
  const { stdout } = await run(join(ROOT, 'node_modules/.bin/tsx'), [script], { cwd: tree, maxBuffer: 2 ** 24 })
  return JSON.parse(stdout)
}

test.each(RELEASES)('every command, flag, exit code, variable and setting of $version still exists', async release => {
  const [old, next] = [await interfaceOf(release.root), current.interface]
  expect(old.names).toEqual(expect.arrayContaining(['fleetctl rollout start --soak VALUE', 'FLEETD_DATA_DIR']))
  expect(old.names.includes('fleetctl deploy')).toBe(release !== V0_1)
  expect(old.names.filter(name => !next.names.includes(name))).toEqual([])
  expect(old.config.properties).toHaveProperty('layers')
  expect(breakingChanges(old.config, next.config, 'input', 'config')).toEqual([])
})

type Content = Readonly<Record<string, { readonly schema?: Schema; readonly 'x-update'?: Schema }>>
interface Operation {
  readonly parameters?: readonly { readonly name: string; readonly required: boolean; readonly schema: Schema }[]
  readonly requestBody?: { readonly content: Content }
  readonly responses: Readonly<Record<string, { readonly content?: Content }>>
}

const objectOf = (entries: readonly (readonly [string, Schema | undefined])[]): Schema => ({
  properties: Object.fromEntries(entries.filter((entry): entry is [string, Schema] => entry[1] !== undefined)),
})

const bodiesOf = (content: Content = {}): Schema =>
  objectOf(
    Object.entries(content).flatMap(([type, media]) => [
      [type, media.schema] as const,
      [`${type} update`, media['x-update']] as const,
    ]),
  )

function schemasOf({ parameters = [], requestBody, responses }: Operation): Record<Direction, Schema> {
  const given: Schema = {
    ...objectOf(parameters.map(({ name, schema }) => [name, schema])),
    required: parameters.filter(({ required }) => required).map(({ name }) => name),
  }
  return {
    input: objectOf([
      ['parameters', given],
      ['body', bodiesOf(requestBody?.content)],
    ]),
    output: objectOf(Object.entries(responses).map(([status, { content }]) => [status, bodiesOf(content)])),
  }
}

/** Starts a daemon and returns the request and response schemas of every route in its OpenAPI document. */
async function routesOf(name: string, program: string): Promise<Map<string, Record<Direction, Schema>>> {
  const { socket } = await box.start({ name, program })
  const { paths } = JSON.parse((await fetchFrom(socket, '/v1/openapi.json')).body)
  return new Map(
    Object.entries<Record<string, Operation>>(paths).flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, operation]) => [`${method} ${path}`, schemasOf(operation)] as const),
    ),
  )
}

test.each(RELEASES)(
  'every API route of $version keeps its request and response fields',
  async ({ version, fleetd }) => {
    const [old, next] = [await routesOf(`old-${version}`, fleetd), current.routes]
    expect(old.size).toBeGreaterThan(50)
    const changes = [...old].flatMap(([route, schemas]) =>
      (['input', 'output'] as const).flatMap(direction =>
        breakingChanges(schemas[direction], next.get(route)?.[direction], direction, `${route} ${direction}`),
      ),
    )
    expect(changes).toEqual([])
  },
)

const OLD = z.object({ hosts: z.array(z.object({ name: z.string(), state: z.enum(['up', 'down']).nullable() })) })
const withHost = (host: z.ZodRawShape) => z.object({ hosts: z.array(OLD.shape.hosts.element.extend(host)) })

test.each([
  ['output', withHost({ zone: z.string(), state: z.enum(['up', 'down', 'away']).nullable() }), undefined],
  ['output', z.object({}), '.hosts is gone'],
  ['output', withHost({ name: z.number() }), '.hosts[].name is no longer of type string'],
  ['output', withHost({ name: z.string().optional() }), '.hosts[].name is no longer always there'],
  ['input', withHost({ state: z.enum(['up']).nullable() }), '.hosts[].state lost the value "down"'],
  ['input', withHost({ zone: z.string() }), '.hosts[].zone is now required'],
] as const)(
  'breakingChanges reports only the incompatible changes to an %s schema (%#)',
  (direction, next, expected) => {
    const changes = breakingChanges(z.toJSONSchema(OLD) as Schema, z.toJSONSchema(next) as Schema, direction, '')
    expect(changes.at(-1)).toBe(expected)
  },
)

test('building an old fleetd version in a shallow clone fails and suggests git fetch --unshallow', async () => {
  const clone = join(box.dir, 'shallow')
  await run('git', ['clone', '--quiet', '--depth=1', '--no-checkout', `file://${ROOT}`, clone])
  await expect(extractCommit(clone, V0_1.commit, join(box.dir, 'tree'))).rejects.toThrow(
    /commit 36cb64e.*git fetch --unshallow/,
  )
})
