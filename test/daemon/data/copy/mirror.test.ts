import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterAll, expect, test, vi } from 'vitest'
import { KnownFiles } from '../../../../daemon/data/copy/known-files.ts'
import { Mirror } from '../../../../daemon/data/copy/mirror.ts'
import { Pass } from '../../../../daemon/data/copy/pass.ts'

const root = fs.mkdtempSync(join(tmpdir(), 'fleetd-mirror-'))
afterAll(() => fs.rmSync(root, { recursive: true }))

function copier({ reserveBytes = 0, onEntry = () => undefined } = {}) {
  const directory = fs.mkdtempSync(join(root, 'case-'))
  const [from, to, outside] = ['from', 'to', 'outside'].map(name => join(directory, name))
  for (const path of [from, to, outside]) fs.mkdirSync(path)
  fs.writeFileSync(join(outside, 'secret'), 'secret')
  const [mirror, known] = [
    new Mirror({ path: to, reserveBytes, unconfined: [] }, () => undefined),
    new KnownFiles(undefined),
  ]
  const pass = (stillSince = null) => new Pass(mirror, known, stillSince, onEntry).run({ data: from })
  return { from, copy: join(to, 'data'), outside, pass }
}

function describeTree(path: string): unknown {
  const info = fs.lstatSync(path, { bigint: true })
  const content = info.isDirectory()
    ? fs
        .readdirSync(path)
        .sort()
        .map(name => [name, describeTree(join(path, name))])
    : info.isSymbolicLink()
      ? fs.readlinkSync(path)
      : [info.nlink, fs.readFileSync(path, 'latin1').replaceAll(/(.)\1+/gs, (run, byte) => `${byte}*${run.length}`)]
  return [info.mode, info.mtimeNs, content]
}

const path = fc.array(fc.constantFrom('a', 'b'), { minLength: 1, maxLength: 2 }).map(names => names.join('/'))
const offset = fc.nat(20).map(blocks => blocks * 10_000)
const CHANGES = {
  write(at, _other, position) {
    const file = fs.openSync(at, fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_NOFOLLOW)
    fs.writeSync(file, Buffer.alloc(5_000, position / 10_000), 0, 5_000, position)
    fs.closeSync(file)
  },
  truncate: (at, _other, size) => fs.truncateSync(at, size),
  mkdir: at => fs.mkdirSync(at),
  remove: at => fs.rmSync(at, { recursive: true }),
  rename: (at, other) => fs.renameSync(at, other),
  link: (at, other) => fs.lstatSync(at).isFile() && fs.linkSync(at, other),
  symlink: at => fs.symlinkSync('/nowhere', at),
  chmod: at => fs.chmodSync(at, 0o750),
}
const change = fc.tuple(fc.constantFrom('write', ...Object.keys(CHANGES)), path, path, offset)

test('after any changes, the next pass makes the copy equal', async () => {
  await fc.assert(
    fc.property(fc.array(fc.array(change, { maxLength: 12 }), { maxLength: 5 }), rounds => {
      const { from, copy, pass } = copier()
      for (const changes of rounds) {
        for (const [name, at, other, position] of changes)
          try {
            CHANGES[name](join(from, at), join(from, other), position)
          } catch {
            // Many of the random changes are impossible.
          }
        pass()
        expect(describeTree(copy)).toEqual(describeTree(from))
      }
    }),
    { numRuns: 150 },
  )
})

test('a file that has been still is not read again, until it changes with its size and time kept', () => {
  const { from, copy, pass } = copier()
  const file = join(from, 'file')
  fs.writeFileSync(file, 'old')
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 10_000 })
  try {
    expect([pass().changedBytes, pass().changedBytes]).toEqual([3, 0])
    execFileSync('sh', [
      '-ec',
      'sleep 0.02; touch -r "$0" "$0.time"; printf new 1<>"$0"; touch -r "$0.time" "$0"',
      file,
    ])
    pass()
  } finally {
    vi.useRealTimers()
  }
  expect(fs.readFileSync(join(copy, 'file'), 'utf8')).toBe('new')
})

test('a directory that becomes a link during the pass leads nowhere else', () => {
  let isSwapped = false
  const { from, copy, outside, pass } = copier({
    onEntry() {
      if (isSwapped) return
      isSwapped = true
      fs.renameSync(join(from, 'inner'), join(from, 'moved'))
      fs.symlinkSync(outside, join(from, 'inner'))
    },
  })
  fs.mkdirSync(join(from, 'inner'))
  for (const name of ['a', 'secret', 'z']) fs.writeFileSync(join(from, 'inner', name), 'own')
  pass()
  expect(fs.readFileSync(join(copy, 'inner/secret'), 'utf8')).toBe('own')
})

test('a pass in a pause reports a file that was written since the pause began', () => {
  const { from, pass } = copier()
  fs.writeFileSync(join(from, 'file'), 'written')
  expect(pass(Date.now() - 1_000).changing).toBe('data/file')
  expect(pass(Date.now()).changing).toBeNull()
})

test("a pass stops at the disk's reserve", () => {
  const { from, pass } = copier({ reserveBytes: Number.MAX_SAFE_INTEGER })
  fs.writeFileSync(join(from, 'file'), 'text')
  expect(() => pass()).toThrow('the disk is down to its reserve')
})
