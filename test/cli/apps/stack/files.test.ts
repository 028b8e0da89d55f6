import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { composeFilesAt } from '../../../../cli/apps/stack/files.ts'

const COMPOSE = 'services:\n  web: { image: nginx }\n'
const APP = 'name: web\nsource: .\nrun:\n  services:\n    web: { port: 80 }\n'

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
  const directory = mkdtempSync(join(tmpdir(), 'fleetd-stack-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text)
  expect((await composeFilesAt(join(directory, path), undefined, {})).map(file => relative(directory, file))).toEqual(
    expected,
  )
})
