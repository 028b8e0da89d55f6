import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ROOT } from '../packaging/project.ts'
import { CI_FILES, filesOf, PART_NAMES, SLOW_FILES } from './parts.ts'

test('every slow test file belongs to exactly one part of the slow suite, and no part is empty', () => {
  expect(PART_NAMES.flatMap(filesOf).toSorted()).toEqual(SLOW_FILES.toSorted())
  expect(PART_NAMES.filter(part => filesOf(part).length === 0)).toEqual([])
})

test('every test file listed for CI exists, since vitest silently ignores missing files', () => {
  expect(CI_FILES.filter(file => !SLOW_FILES.includes(file))).toEqual([])
})

test('CONTRIBUTING.md lists every part of the slow test suite', () => {
  const table = /^\| part \|.*\n.*\n((?:\|.*\n)+)/m.exec(readFileSync(join(ROOT, 'CONTRIBUTING.md'), 'utf8'))![1]!
  expect(table.match(/(?<=^\| `)\w+/gm)!.toSorted()).toEqual(PART_NAMES.toSorted())
})
