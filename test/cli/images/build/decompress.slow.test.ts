import { join } from 'node:path'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { lacks } from '../../../support/needs.ts'
import { hashOf, openAsTree, workspace } from './support.ts'

afterEach(() => void vi.unstubAllEnvs())

/** Writes the tar archive `plain`, and passes it through `command` into `release`. */
const packedBy = (command: string): string =>
  workspace(`seq 100000 > data; cp /bin/true .; tar -cf plain data true; cat plain | (${command}) > release`)

const hashIn = async (dir: string, file: string): Promise<string> => hashOf(await openAsTree(join(dir, file)))
const withoutPrograms = (): unknown => vi.stubEnv('PATH', '/nonexistent')
const SKIPPABLE_FRAME = String.raw`printf '\120\052\115\030\004\000\000\000abcd'`

describe.skipIf(lacks('xz', 'zstd', 'pzstd'))('what xz and zstd write', () => {
  test.each([
    'xz -1 -C none',
    'xz -1 -C crc32 -T0',
    'xz -9',
    'split -b 200000 --filter="xz -1; head -c 8 /dev/zero"',
    'xz </dev/null; xz -1; head -c 10240 /dev/zero',
    'zstd -T0 --rsyncable --no-check',
    'zstd --long=27',
    'zstd -qc --long=31 plain',
    'zstd -qc --ultra -22 plain',
    'pzstd -qc -p2',
    `${SKIPPABLE_FRAME}; zstd; ${SKIPPABLE_FRAME}; zstd </dev/null`,
    // bsdtar pads what it writes to a pipe.
    'zstd; head -c 10240 /dev/zero',
  ])('"%s" is read without any program', async command => {
    const dir = packedBy(command)
    withoutPrograms()
    expect(await hashIn(dir, 'release')).toBe(await hashIn(dir, 'plain'))
  })

  const FIRST_PART = 'dd bs=1000 count=300 iflag=fullblock status=none'
  const RARE = [
    ['xz', 'xz --x86 --lzma2=preset=1'],
    ['xz', 'xz --delta=dist=4 --lzma2=preset=1'],
    ['xz', 'xz -1 -C sha256'],
    ['xz', 'xz --lzma2=preset=0,dict=96MiB'],
    ['xz', `${FIRST_PART} | xz -1; xz -1 -C sha256`],
    ['zstd', 'zstd --long=28'],
    ['zstd', `${FIRST_PART} | zstd; ${SKIPPABLE_FRAME}; zstd --long=31`],
  ]

  test.each(RARE)('%s reads "%s", which is called unsupported if it is not installed', async (program, command) => {
    const dir = packedBy(command)
    expect(await hashIn(dir, 'release')).toBe(await hashIn(dir, 'plain'))
    withoutPrograms()
    await expect(hashIn(dir, 'release')).rejects.toThrow(
      new RegExp(`release": it is compressed with ${program} .* not supported .*; install ${program}`),
    )
  })

  test('calls a zstd dictionary unsupported', async () => {
    const dir = packedBy('split -b 3000 data part; zstd -q --train part* -o dictionary; zstd -D dictionary')
    await expect(hashIn(dir, 'release')).rejects.toThrow(/release": .* a dictionary, which is not supported/)
  })

  test.each([
    ['xz -1 -C sha256 | head -c 20000', /xz cannot decode it \(Unexpected end of input\)/],
    ['zstd --long=28 | head -c 20000', /zstd cannot decode it \(.*premature end\)/],
    ['xz -1 | head -c 20000', /damaged or incomplete \(xz cannot decode the data\)/],
    ['zstd | head -c 20000', /damaged or incomplete \(zstd cannot decode the data\)/],
    [`${FIRST_PART} | zstd; zstd | tail -c +2`, /damaged or incomplete \(zstd cannot decode the data\)/],
    ['zstd; echo rubbish', /damaged or incomplete \(zstd cannot decode the data\)/],
  ])('"%s" is refused', async (command, message) => {
    await expect(hashIn(packedBy(command), 'release')).rejects.toThrow(message)
  })
})
