import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test, vi } from 'vitest'
import { prebuildsOf } from '../../../../cli/hosts/package/architectures.ts'
import { chooseNode, misfit } from '../../../../cli/hosts/package/choose-node.ts'
import { foreignLibraries, libraryDepends } from '../../../../cli/hosts/package/depends.ts'
import { parseElf } from '../../../../cli/hosts/package/elf.ts'
import { OLDEST_NODE, readRuntime } from '../../../../cli/hosts/package/runtime.ts'
import { MANIFEST, ROOT } from '../../../../packaging/project.ts'
import { runtimeAt } from '../../../../packaging/self-contained.ts'
import { ARM_BINARY, fakeArmNode } from '../../../packaging/support.ts'

const dir = mkdtempSync(join(tmpdir(), 'fleetd-runtime-'))
afterAll(() => rmSync(dir, { recursive: true }))

test('reads the libraries and symbol versions of 32-bit and 64-bit ELF binaries', () => {
  expect(parseElf(readFileSync(ARM_BINARY))).toMatchObject({
    libraries: ['libstdc++.so.6', 'libm.so.6', 'libgcc_s.so.1', 'libc.so.6'],
    versions: expect.arrayContaining(['GCC_3.5', 'GLIBCXX_3.4.29', 'GLIBC_2.34', 'GLIBC_2.4']),
  })
  expect(parseElf(readFileSync(join(ROOT, prebuildsOf('amd64')[0]!)))).toMatchObject({
    libraries: expect.arrayContaining(['libc.so.6']),
    versions: expect.arrayContaining(['GLIBC_2.2.5', 'GLIBCXX_3.4']),
  })
})

test('a package depends on the newest library version that any of its binaries needs', () => {
  const binaries = [
    { machine: 62, libraries: ['libc.so.6', 'libatomic.so.1'], versions: ['GLIBC_2.28', 'GLIBC_PRIVATE'] },
    { machine: 62, libraries: ['libstdc++.so.6'], versions: ['GLIBC_2.9', 'GLIBCXX_3.4.9', 'CXXABI_1.3.13'] },
  ]
  expect(libraryDepends(binaries)).toEqual(['libc6 (>= 2.28)', 'libstdc++6 (>= 11)', 'libatomic1'])
  expect(() => libraryDepends([{ machine: 62, libraries: [], versions: ['GLIBCXX_3.4.99'] }])).toThrow('3.4.99')
})

test.each(['26.0.0', '27.1.0'])(
  'accepts Node %s for packaging, and detects the architecture of its binary',
  version => {
    expect(readRuntime(fakeArmNode(dir, version))).toMatchObject({ version, architecture: 'armhf' })
  },
)

test.each(['9.11.2', '20.20.2', '25.9.0'])('rejects the unsupported Node version %s', version => {
  expect(() => readRuntime(fakeArmNode(dir, version))).toThrow(`it is Node ${version}, and fleetd needs`)
})

test('rejects a Node binary that cannot run on the target host, and warns if it has no licence file', () => {
  const node = fakeArmNode(dir, '26.1.0')
  expect(() => runtimeAt(node, 'arm64')).toThrow(/it is for armhf, not arm64; .* --node/)
  expect(() => readRuntime(dir)).toThrow('it is not a file')
  expect(() => readRuntime(ARM_BINARY)).toThrow('it is not Node')
  rmSync(join(dir, 'LICENSE'))
  const written = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  runtimeAt(node, undefined)
  expect(written).toHaveBeenCalledWith(expect.stringMatching(/^warning: the licence of/))
  written.mockRestore()
  writeFileSync(node, readFileSync(node, 'latin1').replace('libgcc_s.so.1', 'libnode.so.11'), 'latin1')
  expect(() => readRuntime(node)).toThrow('it needs libnode.so.11')
  for (const content of ['#!/bin/sh\n', readFileSync(ARM_BINARY).subarray(0, 5000)]) {
    writeFileSync(node, content)
    expect(() => readRuntime(node)).toThrow('it is not a Linux executable')
  }
})

test('fleetctl and package.json support the same versions of Node', () => {
  expect(`>=${OLDEST_NODE}`).toBe(MANIFEST.engines.node)
})

test.skipIf(process.platform !== 'linux')('a loader outside /lib, as on NixOS, counts as a foreign library', () => {
  const shell = parseElf(readFileSync('/bin/sh'))!
  expect(shell.interpreter).toMatch(/^\/.*\/ld-/)
  const interpreter = '/nix/store/abc-glibc/lib/ld-linux-x86-64.so.2'
  expect(foreignLibraries({ ...shell, libraries: [], interpreter })).toEqual([interpreter])
})

test.each([
  [['GLIBC_2.28', 'GLIBC_2.9', 'GLIBC_PRIVATE', 'GCC_3.0', 'GLIBCXX_3.4.21'], [], undefined],
  [['GLIBC_2.34'], [], 'GLIBC_2.34'],
  [['GLIBC_2.34'], ['GLIBC_2.34'], undefined],
  [['GLIBC_2.38'], ['GLIBC_2.34', 'GLIBCXX_3.4.29'], 'GLIBC_2.38'],
  [['GLIBCXX_3.4.30'], ['GLIBC_2.34', 'GLIBCXX_3.4.29'], 'GLIBCXX_3.4.30'],
])('a Node that needs %j, on a host that has %j, lacks %s', (needed, versions, lacking) => {
  const platform = { architecture: 'amd64', versions } as const
  expect(misfit({ machine: 62, libraries: [], versions: needed }, platform)?.match(/needs (\S+),/)?.[1]).toBe(lacking)
})

test('an armhf host, for which Node has no official build, needs a package that was built for it', async () => {
  await expect(chooseNode({} as never, { architecture: 'armhf', versions: [] })).rejects.toThrow(
    /no official build for armhf; .*--node FILE/,
  )
})
