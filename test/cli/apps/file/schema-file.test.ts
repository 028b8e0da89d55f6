import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Ajv } from 'ajv'
import { expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import { DEPLOY_SCHEMA } from '../../../../cli/apps/file/schema-name.ts'
import schema from '../../../../protocol/schemas/fleetd-deploy.schema.json'
import { writeFiles } from '../../../support/containers.ts'
import { sandbox } from '../../../support/daemons.ts'
import { runFleetctl } from '../../../support/fleetctl.ts'
import { workspace } from '../../images/build/support.ts'

const isValid = new Ajv({ strict: false, inlineRefs: false }).compile(schema)
const IGNORED = `**/${DEPLOY_SCHEMA}\n`

/** Runs `deploy FLAG` in a new project, and returns a function that reads a project file by name. */
async function projectAfter(
  flag: string,
  files: Record<string, string>,
): Promise<(name: string) => string | undefined> {
  const directory = workspace()
  await writeFiles(directory, files)
  expect(
    await runFleetctl(['deploy', flag, directory], {
      env: { PATH: directory, HOME: directory, FLEETD_DATA_DIR: directory },
    }),
  ).toMatchObject({ code: 0 })
  return name => (existsSync(join(directory, name)) ? readFileSync(join(directory, name), 'utf8') : undefined)
}

const COMPOSE = {
  'compose.yaml': 'services: { a: { build: ., ports: ["80:80"] }, b: { build: . } }',
  Dockerfile: 'FROM a',
  '.dockerignore': '.env',
}

test.each([
  ['a program', { 'server.js': '' }, 'deploy.yaml', undefined],
  ['a Dockerfile', { Dockerfile: 'FROM a\nEXPOSE 80' }, 'deploy.yaml', `.dockerignore\n${IGNORED}`],
  ['a Compose file', COMPOSE, 'deploy.a.yaml', `.env\n${IGNORED}`],
])(
  'deploy --init for %s writes a schema file, links to it and excludes it from builds',
  async (_, files, name, ignored) => {
    const read = await projectAfter('--init', files)
    const [, path] = /^# yaml-language-server: \$schema=(\..+)\n/.exec(read(name)!)!
    expect(JSON.parse(read(path!)!)).toEqual(schema)
    expect(isValid(parse(read(name)!))).toBe(true)
    expect(read('.dockerignore')).toBe(ignored)
  },
)

test('deploy --schema replaces an old schema even if the deploy file is invalid', async () => {
  const read = await projectAfter('--schema', { 'deploy.yaml': 'nmae: a', [DEPLOY_SCHEMA]: '{}' })
  expect(JSON.parse(read(DEPLOY_SCHEMA)!)).toEqual(schema)
  expect(read('deploy.yaml')).toBe('nmae: a')
})

test('a schema file in the project directory does not change the release digest', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const daemon = await box.start({ name: 'alone', init: true })
  const directory = workspace()
  await writeFiles(directory, { 'deploy.yaml': 'name: a\nsource: .\nrun: { command: sleep 9 }', file: '' })
  const plan = async (): Promise<string> =>
    (await daemon.ctl('deploy', directory, '--dry-run', '--format', 'json')).stdout
  const before = await plan()
  expect(before).toMatch(/[0-9a-f]{64}/)
  await writeFiles(directory, { [DEPLOY_SCHEMA]: '{}' })
  expect(await plan()).toBe(before)
})
