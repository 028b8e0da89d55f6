import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readDeployFile } from '../../../cli/apps/file/file.ts'
import { fromFile } from '../../../daemon/config/file.ts'
import { checked } from '../../../daemon/config/source.ts'
import { writeFiles } from '../../support/containers.ts'
import { refusalOf, web } from '../apps/compose/support.ts'
import { workspace } from '../images/build/support.ts'

const lines = (count: number, line: (at: number) => string): string =>
  Array.from({ length: count }, (_, at) => `${line(at)}\n`).join('')

async function fileWith(name: string, text: string): Promise<string> {
  const directory = workspace()
  await writeFiles(directory, { [name]: text })
  return join(directory, name)
}

test.each([
  ['lists in lists', `a: 1\nb:\n${'- '.repeat(20_000)}c`, /:3: .* 128 levels of nesting/],
  ['deep indentation', lines(1_300, at => `${' '.repeat(at)}a:`), /:1\d\d: .* 128 levels of nesting/],
  ['brackets', `a: 1\nb: ${'['.repeat(400_000)}`, /:2: .* 64 levels of brackets/],
  ['many keys', lines(90_000, at => `k${at}: 1`), /:\d{5}: .* YAML tokens/],
  ['bad escapes', `a: 1\nb: "${'\\q'.repeat(450_000)}"`, /:2: .* YAML tokens/],
  [
    'an alias bomb',
    `a0: &a0 [x]\n${lines(40, at => `a${at + 1}: &a${at + 1} [*a${at}, *a${at}]`)}`,
    /:1\d: .* too large/,
  ],
  [
    'a chain of aliases',
    `a0: &a0 [x]\n${lines(400, at => `a${at + 1}: &a${at + 1} [*a${at}]`)}`,
    /:129: .* too deeply nested/,
  ],
  ['too many bytes', lines(5_000, () => '#'.repeat(1023)), /:(1025|4097): it is larger than/],
])('a settings file with %s is refused with its line', async (_, text, message) => {
  await expect(readDeployFile(await fileWith('deploy.yaml', text))).rejects.toThrow(message)
  await expect(fromFile(await fileWith('fleetd.yaml', text))).rejects.toThrow(message)
  expect((await refusalOf(text))[0]).toMatch(message)
})

test('a deploy file whose environments repeat too much is refused before they are checked', async () => {
  const text = `name: a\nsource: .\nrun:\n  env:\n${lines(2_000, at => `    K${at}: v`)}environments:\n${lines(64, at => `  e${at}: {}`)}`
  await expect(readDeployFile(await fileWith('deploy.yaml', text))).rejects.toThrow(/:20\d\d: the file is too large/)
})

test('fleetd.yaml lists only the first of thousands of unknown settings', async () => {
  const source = await fromFile(
    await fileWith(
      'fleetd.yaml',
      lines(2_000, at => `k${at}: 1`),
    ),
  )
  expect(() => checked([source])).toThrow(/^(.*\n){99}.*$/)
})

const includes = Array.from({ length: 20 }, (_, at) => [
  `${at}.yaml`,
  at === 19 ? web() : `include: [${at + 1}.yaml, ${at + 1}.yaml]`,
])

test.each([
  ['nested defaults', web(`user: "${'${A:-'.repeat(10_000)}${'}'.repeat(10_000)}"`), {}, /yaml:4: .* 16 levels/],
  ['a long value', web(`environment: { A: "${'key=b '.repeat(150_000)}" }`), {}, /yaml:4: .* longer than 64 KiB/],
  ['a long path', web(`volumes: ["./${'a/'.repeat(20_000)}:/a"]`), {}, /yaml:4: .* at most 1024 characters/],
  ['a long list', web(`command: [${'a,'.repeat(5_000)}]`), {}, /yaml:4: .* at most 4096 values/],
  ['many services', `services:\n${lines(300, at => `  s${at}: {}`)}`, {}, /yaml:258: .* 256 services/],
  ['includes that double', 'include: [0.yaml]', Object.fromEntries(includes), /yaml:1: .* more than 512 files/],
  [
    'variables that double',
    web(),
    { '.env': `A0=xx\n${lines(60, at => `A${at + 1}=$A${at}$A${at}`)}` },
    /env:2\d: .* too large/,
  ],
  ['many variables', web(), { '.env': lines(90_000, at => `K${at}=v`) }, /env:4097: /],
  ['an open quote', web(), { '.env': `A=1\nB="${'a'.repeat(900_000)}` }, /env:2: the quote is never closed/],
])('a Compose project with %s is refused with its line', async (_, compose, files, message) => {
  expect((await refusalOf(compose, { files }))[0]).toMatch(message)
})
