import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { composeFilesAt } from '../../../../cli/apps/stack/files.ts'

const COMPOSE = 'services:\n  web: { image: nginx }\n'
const APP = 'name: web\nsource: .\nrun:\n  services:\n    web: { port: 80 }\n'

function directoryWith(files: Record<string, string>): string {
  const directory = mkdtempSync(join(tmpdir(), 'fleetd-stack-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text)
  return directory
}

test.each([
  [
    'a directory with a Compose file and its override',
    { 'compose.yaml': COMPOSE, 'compose.override.yaml': '' },
    '.',
    ['compose.yaml', 'compose.override.yaml'],
  ],
  [
    'a Compose file that is named, without its override',
    { 'compose.yaml': COMPOSE, 'compose.override.yaml': '' },
    'compose.yaml',
    ['compose.yaml'],
  ],
  ['a directory that has a deploy file too', { 'compose.yaml': COMPOSE, 'deploy.yaml': APP }, '.', []],
  [
    "a directory with another tool's deploy files",
    { 'compose.yaml': COMPOSE, 'deploy.prod.yaml': 'kind: Deployment' },
    '.',
    ['compose.yaml'],
  ],
  [
    'the named Compose file of a converted project',
    { 'compose.yaml': COMPOSE, 'deploy.db.yaml': APP },
    'compose.yaml',
    ['compose.yaml'],
  ],
  ['a Compose file of any name', { 'stack.yml': `\ufeffversion: "3"\r\n${COMPOSE}` }, 'stack.yml', ['stack.yml']],
  [
    'a Compose file in JSON',
    { 'stack.json': JSON.stringify({ name: 'shop', services: {} }, null, 2) },
    'stack.json',
    ['stack.json'],
  ],
  [
    'a Compose file that only includes others',
    { 'docker-compose.prod.yml': 'include: [a.yaml]' },
    'docker-compose.prod.yml',
    ['docker-compose.prod.yml'],
  ],
  ['a deploy file with the name of a Compose file', { 'compose.yaml': APP }, 'compose.yaml', []],
  ['a deploy file whose services are not indented', { 'web.yaml': `${APP}services: {}\n` }, 'web.yaml', []],
  ['a file that is missing', {}, 'web.yaml', []],
])('deploy chooses the Compose files for %s', async (_, files, path, expected) => {
  const directory = directoryWith(files)
  expect((await composeFilesAt(join(directory, path), undefined, {})).map(file => relative(directory, file))).toEqual(
    expected,
  )
})

test('the Compose file of a project that was converted to several deploy files must be named', async () => {
  const directory = directoryWith({ 'compose.yaml': COMPOSE, 'deploy.db.yaml': APP })
  await expect(composeFilesAt(directory, undefined, {})).rejects.toThrow(
    /name one, as in "fleetctl deploy \S+deploy.db.yaml" or "fleetctl deploy --file \S+compose.yaml"/,
  )
})
