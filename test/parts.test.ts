import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ROOT } from '../packaging/project.ts'
import { CI_FILES, filesOf, PART_NAMES, SLOW_FILES } from './parts.ts'

test('every slow file is in exactly one part, and no part is empty', () => {
  expect(PART_NAMES.flatMap(filesOf).toSorted()).toEqual(SLOW_FILES.toSorted())
  expect(PART_NAMES.filter(part => filesOf(part).length === 0)).toEqual([])
})

test('the files that CI names exist, since vitest ignores one that does not', () => {
  expect(CI_FILES.filter(file => !SLOW_FILES.includes(file))).toEqual([])
})

test('CONTRIBUTING.md lists the parts', () => {
  const table = /^\| part \|.*\n.*\n((?:\|.*\n)+)/m.exec(readFileSync(join(ROOT, 'CONTRIBUTING.md'), 'utf8'))![1]!
  expect(table.match(/(?<=^\| `)\w+/gm)!.toSorted()).toEqual(PART_NAMES.toSorted())
})
