import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { libraryDepends } from '../../packaging/depends.ts'
import { parseElf } from '../../packaging/elf.ts'
import { prebuilds } from '../../packaging/native.ts'
import { readRuntime } from '../../packaging/runtime.ts'
import { ARM_BINARY, fakeArmNode } from './support.ts'

const dir = mkdtempSync(join(tmpdir(), 'fleetd-runtime-'))
afterAll(() => rmSync(dir, { recursive: true }))

test('reads the libraries and symbol versions of 32-bit and 64-bit ELF binaries', () => {
  expect(parseElf(readFileSync(ARM_BINARY))).toMatchObject({
    libraries: ['libstdc++.so.6', 'libm.so.6', 'libgcc_s.so.1', 'libc.so.6'],
    versions: expect.arrayContaining(['GCC_3.5', 'GLIBCXX_3.4.29', 'GLIBC_2.34', 'GLIBC_2.4']),
  })
  expect(parseElf(readFileSync(prebuilds('amd64')[0]!))).toMatchObject({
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

test.each(['20.19.0', '22.12.0', '26.1.0'])(
  'accepts Node %s for packaging, and detects the architecture of its binary',
  version => {
    expect(readRuntime(fakeArmNode(dir, version))).toMatchObject({ version, architecture: 'armhf' })
  },
)

test.each(['18.20.0', '20.9.0', '21.7.0', '22.11.0'])('rejects the unsupported Node version %s', version => {
  expect(() => readRuntime(fakeArmNode(dir, version))).toThrow(`it is Node ${version}, and fleetd needs`)
})

test('rejects a Node binary that cannot run on the target host or has no licence file', () => {
  const node = fakeArmNode(dir, '22.12.0')
  expect(() => readRuntime(node, 'arm64')).toThrow(/it is for armhf, not arm64; .* --node/)
  expect(() => readRuntime(dir)).toThrow('it is not a file')
  expect(() => readRuntime(ARM_BINARY)).toThrow('it is not Node')
  rmSync(join(dir, 'LICENSE'))
  expect(() => readRuntime(node)).toThrow('its licence is not in')
  writeFileSync(node, readFileSync(node, 'latin1').replace('libgcc_s.so.1', 'libnode.so.11'), 'latin1')
  expect(() => readRuntime(node)).toThrow('it needs libnode.so.11')
  for (const content of ['#!/bin/sh\n', readFileSync(ARM_BINARY).subarray(0, 5000)]) {
    writeFileSync(node, content)
    expect(() => readRuntime(node)).toThrow('it is not a Linux executable')
  }
})
