import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { openDataDir } from '../../../../daemon/base/state/index.ts'
import { readLivePid, writePidFile } from '../../../../daemon/base/state/pid-file.ts'
import { identify } from '../../../../daemon/base/state/process-identity.ts'

let dir: string
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'fleetd-pid-'))
})
afterEach(() => rmSync(dir, { recursive: true }))
const write = (name: string, text: string): void => writeFileSync(join(dir, name), text)

test('writes only the pid to fleetd.pid, and removes the file when the data directory closes', async () => {
  const open = await openDataDir(dir)
  expect(readFileSync(join(dir, 'fleetd.pid'), 'utf8')).toBe(`${process.pid}\n`)
  expect(await readLivePid(dir)).toBe(process.pid)
  await open.close()
  expect(readdirSync(dir).filter(name => name.startsWith('fleetd.'))).toEqual([])
})

test('ignores a pid that another process has reused', async () => {
  await writePidFile(dir)
  write('fleetd.start', `${process.pid} 1\n`)
  expect(await readLivePid(dir)).toBeUndefined()
})

test('ignores fleetd.pid if the recorded start time is missing or belongs to another process', async () => {
  await writePidFile(dir)
  write('fleetd.pid', `${process.ppid}\n`)
  expect(await readLivePid(dir)).toBeUndefined()
  rmSync(join(dir, 'fleetd.start'))
  expect(await readLivePid(dir)).toBeUndefined()
})

test('ignores a leftover fleetd.start when reading a 0.1 pid file', async () => {
  await writePidFile(dir)
  write('fleetd.pid', `${process.ppid} ${(await identify(process.ppid))!.startTime}\n`)
  expect(await readLivePid(dir)).toBe(process.ppid)
  write('fleetd.pid', `${process.pid} 1\n`)
  expect(await readLivePid(dir)).toBeUndefined()
})
