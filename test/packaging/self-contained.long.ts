import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { makeTar } from '../../packaging/tar.ts'
import { deployHello, fakeArmNode } from './support.ts'

// Tests the package files that bundle Node, without installing them.

const dir = mkdtempSync(join(tmpdir(), 'fleetd-packages-'))
afterAll(() => rmSync(dir, { recursive: true, force: true }))

const version = '1.2.3-rc.1'
const run = (program: string, ...args: string[]): string => execFileSync(program, args, { encoding: 'utf8' })

test('fleetd and fleetctl from the tarball print their version and deploy an app using the bundled Node', async () => {
  run('tar', '-xf', await makeTar({ version, out: dir }), '-C', dir)
  const bin = join(dir, 'fleetd/bin')
  for (const program of ['fleetd', 'fleetctl']) expect(run(join(bin, program), '--version')).toBe(`${version}\n`)
  expect(await deployHello(bin)).toEqual({ answer: 'Hello from alone\n', executable: join(dir, 'fleetd/node') })
})

test("builds a reproducible Debian package that matches the bundled Node's architecture", async () => {
  const node = fakeArmNode(dir, '26.12.0')
  const one = await makeDeb({ version, node, out: join(dir, 'one') })
  const two = await makeDeb({ version, node, out: join(dir, 'two') })
  expect(one).toMatch(/fleetd_1\.2\.3~rc\.1_armhf\.deb$/)
  expect(readFileSync(one).equals(readFileSync(two))).toBe(true)

  const depends = run('dpkg-deb', '--field', one, 'Depends')
  expect(depends).toContain('libc6 (>= 2.34), libstdc++6 (>= 11)')
  expect(depends).not.toContain('nodejs')
  run('dpkg-deb', '--extract', one, join(dir, 'root'))
  expect(readFileSync(join(dir, 'root/usr/share/doc/fleetd/copyright'), 'utf8')).toContain('the licence of this test')
})

test('a cross-architecture Debian package without a bundled Node depends on nodejs', async () => {
  const architecture = ownArchitecture() === 'arm64' ? 'armhf' : 'arm64'
  const deb = await makeDeb({ version, architecture, out: join(dir, 'cross') })
  expect(run('dpkg-deb', '--field', deb, 'Architecture')).toBe(`${architecture}\n`)
  expect(run('dpkg-deb', '--field', deb, 'Depends')).toContain('nodejs (>= 26), libc6 (>= ')
  expect(run('dpkg-deb', '--contents', deb)).not.toMatch(/fleetd\/node$/m)
})
