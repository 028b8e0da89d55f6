import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { commonArchitecture } from '../../../../cli/hosts/upgrade/own-package.ts'
import { openPackage } from '../../../../cli/hosts/upgrade/package.ts'
import { hashOf, type Opened, sh, signal, workspace } from '../../images/build/support.ts'

const PROGRAMS = 'root/usr/lib/fleetd'

/**
 * Packages the same fleetd files as a directory, a tarball and a .deb, and returns the directory that holds all three.
 */
function packages(): string {
  const dir = workspace(`mkdir -p ${PROGRAMS}/page root/usr/bin; ln -s ../lib/fleetd/fleetctl.js root/usr/bin/fleetctl
    cd ${PROGRAMS}; echo '{"version":"1.2.3"}' > package.json; touch fleetd.js fleetctl.js page/a; chmod +x fleetd.js`)
  writeFileSync(join(dir, PROGRAMS, 'node'), Buffer.from('7f454c460201010000000000000000000200b700', 'hex'))
  sh(dir, 'tar -czf fleetd.tar.gz -C root/usr/lib fleetd; tar -czf data.tar.gz -C root .')
  const member = (name: string, bytes: Buffer): Buffer[] => [
    Buffer.from(`${name.padEnd(48)}${String(bytes.length).padEnd(10)}\`\n`),
    bytes,
    Buffer.alloc(bytes.length % 2),
  ]
  const deb = Buffer.concat([
    Buffer.from('!<arch>\n'),
    ...member('debian-binary', Buffer.from('2.0\n')),
    ...member('control.tar', Buffer.from('odd')),
    ...member('data.tar.gz', readFileSync(join(dir, 'data.tar.gz'))),
  ])
  writeFileSync(join(dir, 'fleetd.deb'), deb)
  return dir
}

test('a directory, a tarball and a Debian package give the same image, version and architecture', async () => {
  const dir = packages()
  const hashes = new Set<string>()
  for (const name of [PROGRAMS, 'fleetd.tar.gz', 'fleetd.deb']) {
    const { content, ...described } = await openPackage(join(dir, name), signal)
    expect(described).toEqual({ version: '1.2.3', architecture: 'arm64' })
    hashes.add(await hashOf(content as unknown as Opened))
    await content.close()
  }
  expect(hashes.size).toBe(1)
})

test.each([
  ['true', 'missing.deb', /does not exist/],
  ['true', 'root', /does not contain fleetd.js/],
  ['echo text > notes', 'notes', /neither a Debian package nor a tar archive/],
  ['tar -cf other.tar root/usr/bin', 'other.tar', /does not contain fleetd.js/],
  [
    'head -c 300 fleetd.deb > cut.deb',
    'cut.deb',
    /data archive .* is missing or truncated; download or build it again/,
  ],
  ['head -c 100 fleetd.tar.gz > cut.tgz', 'cut.tgz', /download or build it again/],
  [`echo {} > ${PROGRAMS}/package.json`, PROGRAMS, /no package.json with a version/],
  [`chmod -x ${PROGRAMS}/fleetd.js`, PROGRAMS, /is not executable/],
])('rejects an invalid package and explains why (setup: "%s", package: %s)', async (script, name, message) => {
  const dir = packages()
  sh(dir, script)
  await expect(openPackage(join(dir, name), signal)).rejects.toMatchObject({
    code: 'bad-input',
    message: expect.stringMatching(message),
  })
})

test("fleetctl's own package is assembled for the architecture of most hosts", () => {
  const hosts = [[], [], [], ['agent:arm64'], ['agent:x64'], ['agent:x64']].map(features => ({ features }))
  expect([hosts, hosts.slice(0, 4), hosts.slice(0, 3)].map(commonArchitecture)).toEqual(['x64', 'arm64', undefined])
})
