import { generateKeyPairSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { deploySelection } from '../../../../cli/images/build/deploy-selection.ts'
import { openSource } from '../../../../cli/images/build/index.ts'
import { formatKeyFile, generateKeyPair } from '../../../../protocol/index.ts'
import { listingOf, openAsTree, sh, signal, slotOf, workspace } from './support.ts'

const KEY = formatKeyFile(generateKeyPair())
const TLS_KEY = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ type: 'sec1', format: 'pem' })

test.each([
  ['unmodified', KEY],
  ['on one line', JSON.stringify(JSON.parse(KEY))],
  ['in UTF-16', Buffer.from(`\ufeff${KEY}`, 'utf16le')],
  ['in base64', Buffer.from(KEY).toString('base64').replaceAll(/.{76}/g, '$&\n')],
  ['quoted in a script', `export FLEETCTL_KEY=${JSON.stringify(KEY)}\n`],
])('excludes a key file (%s) and its hard links from directories and archives', async (_how, content) => {
  const dir = workspace('mkdir app; touch app/main; ln -s one app/link')
  writeFileSync(join(dir, 'app/one'), content)
  sh(dir, 'ln app/one app/two; tar -C app --sort=name -czf app.tgz .')
  for (const source of ['app', 'app.tgz']) {
    const tree = await openAsTree(join(dir, source))
    expect(listingOf(await slotOf(tree))).toEqual(['777 link', '644 main'])
    expect(tree.warnings).toEqual([expect.stringMatching(/^"one", "two": left out/)])
  }
})

test.each(['file', 'tree'] as const)('rejects a script that contains a private key (source kind: %s)', async kind => {
  const path = join(workspace(), 'run')
  writeFileSync(path, `#!/bin/sh\nFLEETCTL_KEY='${KEY}' fleetctl deploy\n`)
  await expect(openSource(path, { kind }, signal)).rejects.toThrow(`cannot hold "run": it contains a fleet's private`)
})

test.each([
  ['tls/server.pem', TLS_KEY, true],
  ['account.json', JSON.stringify({ private_key: TLS_KEY }), true],
  ['invite.txt', `fleet1.${'a'.repeat(400)}`, true],
  ['api-token', 'f'.repeat(64), true],
  ['.npmrc', '//registry.example/:_authToken=abcdef0123456789', true],
  ['prod.env', 'A=1', true],
  ['.npmrc', '//registry.example/:_authToken=$NPM_TOKEN', false],
  ['token.js', 'const header = "-----BEGIN PRIVATE KEY-----"; const file = { fleetKey: 1, seed }', false],
  ['node_modules/tls/test/key.pem', TLS_KEY, false],
  ['.env.example', 'A=', false],
])(
  'includes the file %s in the image, and warns only if it appears to hold credentials (%#)',
  async (path, content, isNamed) => {
    const dir = workspace(`mkdir -p "$(dirname ${path})"`)
    writeFileSync(join(dir, path), content)
    const tree = await openAsTree(dir)
    expect(listingOf(await slotOf(tree))).toContain(`644 ${path}`)
    expect(tree.warnings).toEqual(isNamed ? [expect.stringContaining(`"${path}": may hold credentials`)] : [])
  },
)

test.each([
  { exclude: [], include: [], kept: [], notice: '".env", "api/.env", "api/.env.local"' },
  { exclude: ['*'], include: ['api/**'], kept: [], notice: '"api/.env", "api/.env.local"' },
  { exclude: ['.env.local'], include: ['api/.env'], kept: ['api/.env'], notice: '".env"' },
  { exclude: ['!/.env'], include: ['.env.l*'], kept: ['.env', 'api/.env.local'], notice: '"api/.env"' },
])(
  'deploys a .env file only if a pattern selects it by name (exclude $exclude, include $include)',
  async ({ exclude, include, kept, notice }) => {
    const dir = workspace(`mkdir -p app/api/py/.env; cd app
    touch .env .env.example api/.env api/.env.local api/.env.example api/py/.env/python
    tar --sort=name -cf ../app.tar .`)
    for (const source of ['app', 'app.tar']) {
      const { select, notices } = deploySelection(exclude, include)
      const tree = await openSource(join(dir, source), { kind: 'tree', select }, signal)
      onTestFinished(tree.close)
      if (tree.kind === 'oci') throw new Error('expected a tree')
      const files = listingOf(await slotOf(tree)).flatMap(line => (line.startsWith('644') ? [line.slice(4)] : []))
      expect(files).toEqual([...kept, 'api/.env.example', 'api/py/.env/python'].sort())
      expect(notices().map(line => line.split(':')[0])).toEqual([notice])
    }
  },
)

test('warns of private key files over 8 KiB, but not of certificates and public keys', async () => {
  const dir = workspace('mkdir app')
  const filler = `${'A'.repeat(64)}\n`.repeat(200)
  for (const name of ['id_rsa', 'id_rsa.old', 'tls.pem']) writeFileSync(join(dir, 'app', name), filler + TLS_KEY)
  for (const name of ['id_rsa.pub', 'ca.pem']) writeFileSync(join(dir, 'app', name), filler)
  sh(dir, 'tar -C app --sort=name -czf app.tgz .')
  for (const source of ['app', 'app.tgz']) {
    const tree = await openAsTree(join(dir, source))
    expect(listingOf(await slotOf(tree))).toHaveLength(5)
    expect(tree.warnings).toEqual([expect.stringMatching(/^"id_rsa", "id_rsa.old", "tls.pem": may hold credentials/)])
  }
})
